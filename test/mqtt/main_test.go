// Package mqtt_test compares the built binary with Mosquitto, and runs real MQTT clients against it.
package mqtt_test

import (
	"testing"

	"nekoq/test/harness"
)

var bin string

func TestMain(m *testing.M) { harness.Main(m, &bin) }
