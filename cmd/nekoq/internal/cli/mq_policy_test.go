package cli

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPoliciesAndQueueSettings(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "queues", "create", "invoices")
	s.mq("", "queues", "configure", "invoices", "dead-letter-exchange=7", "max-length=5")
	require.Contains(t, s.mq("", "queues", "configure", "invoices", "message-ttl=1m", "--unset", "max-length"), `{"dead-letter-exchange":"7","message-ttl":60000}`)

	s.mq("", "policies", "set", "cap", "^inv", `{"max-length": 3}`, "--operator")
	require.Regexp(t, `cap \(operator\) +\^inv +all +0 +{"max-length":3}`, s.mq("", "policies"))
	require.Contains(t, s.run("", "mq", "policies", "set", "p", ".", "max-length=1m").errOut, "expected an integer")

	s.mq("", "policies", "delete", "cap", "--operator")
	require.NotContains(t, s.mq("", "policies"), "cap")
}
