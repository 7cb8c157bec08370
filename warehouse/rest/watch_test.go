package rest_test

import (
	"testing"

	"nekoq/services/testkit/virtual"
)

func TestKeyWatchRejectsMalformedLastEventID(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		open(t).with("GET", "k?wait=1ms", 400, "invalid_argument", "Last-Event-ID", "Last-Event-ID", "x")
	})
}
