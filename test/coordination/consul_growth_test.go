package coordination

import (
	"fmt"
	"testing"

	"nekoq/services/testkit/growth"
	"nekoq/services/testkit/virtual"
)

func TestConsulCheckUpdateCostsTheSameInALargeService(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		register := func(i int) {
			s.write(t, fmt.Sprintf(`PUT agent/service/register {"Name":"web","ID":"w%d","Check":{"TTL":"1h"}}`, i))
		}

		growth.CheckConstant(t, 30, register, func() { s.write(t, "PUT agent/check/warn/service:w0", "PUT agent/check/pass/service:w0") })
	})
}

// A blocking query repeats this read every second.
func TestConsulNodeCostsTheSameInALargeCatalog(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, addr := startGateway(t)
		s := newConsulServer(t, addr)
		register := func(i int) {
			s.write(t, fmt.Sprintf(`PUT catalog/register {"Node":"n%d","Address":"127.0.0.1","Service":{"Service":"web"}}`, i))
		}

		growth.CheckConstant(t, 45, register, func() { s.expect(t, "GET catalog/node/n0", 200, "web") })
	})
}
