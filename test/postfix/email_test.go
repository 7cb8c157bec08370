package postfix

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

var bin string

func TestMain(m *testing.M) { harness.Main(m, &bin) }

// startNode starts a LocalSwitch on a host with a short name.
func startNode(t *testing.T, p *postfix, password string) *harness.Cluster {
	c := harness.Prepare(t, bin, 0, "alerts.interval=200ms", "smtp.address="+p.address, "smtp.from=nekoq@"+domain,
		"smtp.ca_file="+p.path("cert.pem"), "smtp.username="+user, "smtp.password="+password)

	wrapper := filepath.Join(c.Dir, "short-host")
	script := fmt.Sprintf("#!/bin/sh\nexec unshare --uts sh -c 'hostname nekoq-0 && exec \"$@\"' sh %q \"$@\"\n", bin)
	require.NoError(t, os.WriteFile(wrapper, []byte(script), 0o700))
	c.Nodes[0].UseBinary(wrapper)

	c.Start()
	return c
}

func TestStrictServerAcceptsEmail(t *testing.T) {
	p := startPostfix(t, "ops", "猫")
	c := startNode(t, p, password)

	for mailbox, protocol := range map[string]string{"ops": "ESMTPSA", "猫": "UTF8SMTPSA"} {
		c.MustNekoq("alert", "set", "disks", "--disk", "90%", "--email", mailbox+"@"+domain)
		c.MustNekoq("alert", "test", "disks")

		received := p.await(mailbox, "[test]")[0].Get("Received")
		require.Contains(t, received, "from [127.0.0.1]")
		require.Contains(t, received, "with "+protocol)
	}
}

func TestFailedLoginQuotesTheServer(t *testing.T) {
	c := startNode(t, startPostfix(t, "ops"), "wrong password")
	c.MustNekoq("alert", "set", "disks", "--disk", "90%", "--email", "ops@"+domain)

	output, exitCode := c.Nekoq("alert", "test", "disks")
	require.NotZero(t, exitCode)
	require.Contains(t, output, "535 5.7.8 Error: authentication failed")
}

func TestFullAndUnknownMailboxes(t *testing.T) {
	p := startPostfix(t, "ops", "full")
	p.write("deferred", "full@"+domain+" 452 4.2.2 Mailbox full\n")
	c := startNode(t, p, password)
	run := func(command string) string { return c.MustNekoq(strings.Fields(command)...) }

	run("mq topics create work")
	run("mq queues create work")
	run("mq bind work work")
	run("alert set work --queue work --backlog 0 --email full@example.test,gone@example.test,ops@example.test")
	run("mq pub work a")
	p.await("ops", "[firing]")
	run("mq sub work -n 1")
	p.await("ops", "[firing]", "[resolved]")

	wait.For(t, "the loss is reported", func() bool {
		notices, _ := c.Nekoq("cluster", "attention")
		return strings.Contains(notices, "Alert rule work has lost")
	})

	p.write("deferred", "")
	p.await("full", "[firing]", "[resolved]")
	p.await("ops", "[firing]", "[resolved]")
}
