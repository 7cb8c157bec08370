// Package amqp_test compares the built binary with RabbitMQ, and runs RabbitMQ's clients against it.
package amqp_test

import (
	"fmt"
	"os"
	"testing"

	"nekoq/test/harness"
)

var bin string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "nekoq-amqp-")
	if err == nil {
		defer os.RemoveAll(dir)
		bin, err = harness.Binary(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	m.Run()
}
