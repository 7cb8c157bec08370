package amqp_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/services/testkit/virtual"
)

// NekoQ's own API also takes a duration such as "1h". RabbitMQ does not, so a file with one would not load there.
func TestRabbitMQsAPITakesOnlyMillisecondsInPolicies(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const policy = `{"name": "p", "pattern": "^p", "definition": {"message-ttl": "1h"}}`
		b := startBroker(t, managementOn(t))

		assert.Contains(t, b.wantHTTP(400, "PUT policies/%2F/p "+policy).Raw, "number of milliseconds")
		assert.ErrorContains(t, errorOf(b.importFile("/", `{"policies": [`+policy+"]}")), "number of milliseconds")
	})
}
