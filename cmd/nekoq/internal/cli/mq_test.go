package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	mqapi "nekoq/mq/api"
	"nekoq/services/testkit/wait"
)

// mqTerminal has a topic, orders, and a queue, mail, that gets its messages of order.*.
func mqTerminal(t *testing.T) *terminal {
	s := newTerminal(t)
	for _, args := range [][]string{{"topics", "create", "orders", "--keep-age", "1h"}, {"queues", "create", "mail", "--back-off", "1h,2h"}, {"bind", "orders", "mail", "order.*"}} {
		r := s.run("", append([]string{"mq"}, args...)...)
		require.Zero(t, r.code, r.errOut)
	}
	return s
}

func (s *terminal) mq(stdin string, args ...string) string {
	s.t.Helper()
	r := s.run(stdin, append([]string{"mq"}, args...)...)
	require.Zero(s.t, r.code, r.errOut)
	return r.out
}

func TestMessagingCommands(t *testing.T) {
	s := mqTerminal(t)
	require.Regexp(t, `^id \d+-0\n$`, s.mq("", "pub", "orders", "one", "-k", "order.a", "-H", "kind=new"))
	require.Equal(t, "2 messages published\n", s.mq("two\nthree\n", "pub", "orders", "--lines", "-k", "order.b"))
	r := s.run("", "mq", "pub", "orders", "x")
	require.Contains(t, r.errOut, "topic orders retains 1 message that no binding selected")

	var taken mqapi.Taken
	require.NoError(t, json.Unmarshal([]byte(s.mq("", "pull", "mail", "-o", "json")), &taken))
	require.Equal(t, "one", *taken.Messages[0].Text)
	require.Equal(t, "new", taken.Messages[0].Headers.Get("kind"))
	require.Regexp(t, `running .* one +delivery 1, to nekoq-cli `, s.mq("", "peek", "mail"))
	s.mq("", "ack", "mail", taken.Messages[0].Receipt)
	r = s.run("", "mq", "ack", "mail", taken.Messages[0].Receipt)
	require.Equal(t, exit.NotFound, r.code)

	require.Equal(t, "two\n", s.mq("", "sub", "mail", "-n", "1", "--raw"))
	require.Regexp(t, `three`, s.mq("", "pull", "mail", "--ack"))
	require.Regexp(t, `mail +-( +0){8} +- +3 +active`, s.mq("", "lag"))
	require.Equal(t, "3 messages replayed\n", s.mq("", "seek", "mail", "orders", "--since", "1h"))
	require.Equal(t, "3 messages deleted\n", s.mq("", "purge", "mail"))
}

func TestSeekSkipsOnlyWithItsFlag(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "pub", "orders", "old", "-k", "order.a")

	seek := []string{"seek", "mail", "orders", "--since", "2100-01-01T00:00:00Z"}
	require.Equal(t, "0 messages replayed\n", s.mq("", seek...))
	require.Equal(t, "1 message replayed or skipped\n", s.mq("", append(seek, "--skip")...))
}

func TestLinesWithAnIDAreEachStoredOnce(t *testing.T) {
	s := mqTerminal(t)
	pub := []string{"pub", "--queue", "mail", "--lines", "--id", "import"}
	require.Equal(t, "2 messages published\n", s.mq("same\nsame\n", pub...))
	require.Equal(t, "1 message published, 2 duplicates ignored\n", s.mq("same\nsame\nlast\n", pub...))
	require.Equal(t, "same\nsame\nlast\n", s.mq("", "sub", "mail", "-n", "3", "--raw"))
}

func TestTopicShowsThatItAwaitsABinding(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "topics", "create", "refunds")
	require.Regexp(t, `refunds .* awaits-binding`, s.mq("", "topics"))
	require.Contains(t, s.mq("", "topics", "get", "refunds"), "rejects publishes")

	rejected := s.run("", "mq", "pub", "refunds", "early")
	require.Equal(t, exit.Conflict, rejected.code)
	require.Contains(t, rejected.errOut, "nekoq mq bind refunds QUEUE")

	s.mq("", "bind", "refunds", "mail")
	require.Regexp(t, `refunds .* active`, s.mq("", "topics"))
}

func TestOperatorDecidesPreparedMessages(t *testing.T) {
	s := mqTerminal(t)
	prepared, err := client.Call(t.Context(), s.c, &mqapi.Prepare, &mqapi.PublishRequest{Topic: "orders", Producer: "till", Messages: []mqapi.NewMessage{
		{Key: "order.a", Content: mqapi.ContentOf([]byte("paid"))},
		{Key: "order.b", Content: mqapi.ContentOf([]byte("declined"))},
	}})
	require.NoError(t, err)
	ids := prepared.IDs

	require.Regexp(t, ids[1]+` +till +order.b .* declined`, s.mq("", "prepared", "list", "orders"))
	require.Equal(t, exit.NotFound, s.run("", "mq", "prepared", "list", "typo").code)

	require.Equal(t, "1 message committed\n", s.mq("", "prepared", "commit", "orders", ids[0]))
	require.Equal(t, "1 message rolled back\n", s.mq("", "prepared", "rollback", "orders", ids[1]))
	require.NotContains(t, s.mq("", "prepared", "list", "orders"), "till")
	require.Equal(t, "paid\n", s.mq("", "sub", "mail", "-n", "1", "--raw"))
}

// A message is acknowledged when its command succeeds; exit code 65 makes it a dead letter.
func TestCommandForEachMessage(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "queues", "update", "mail", "--back-off", "1ms,1h")
	s.mq("", "pub", "orders", "good", "-k", "order.a")
	s.mq("", "pub", "orders", "bad", "-k", "order.b")
	seen := filepath.Join(t.TempDir(), "seen")
	script := `read -r text; echo "$text $NEKOQ_MESSAGE_KEY $NEKOQ_MESSAGE_ATTEMPT" >> ` + seen + `
		[ "$text" = bad ] && exit 65; [ "$NEKOQ_MESSAGE_ATTEMPT" = 2 ]`
	s.mq("", "sub", "mail", "-n", "3", "--ack-wait", "1h", "--", "sh", "-c", script)
	text, err := os.ReadFile(seen)
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"good order.a 1", "bad order.b 1", "good order.a 2"}, strings.Split(strings.TrimSpace(string(text)), "\n"))

	require.Regexp(t, `bad +command exited with code 65 \(1 delivery\)`, s.mq("", "dlq", "list", "mail"))
	require.Equal(t, "1 message redriven\n", s.mq("", "dlq", "redrive", "mail"))
	require.Regexp(t, `bad`, s.mq("", "pull", "mail"))
}

func TestDeadLettersAreSearchedListedAndDeleted(t *testing.T) {
	s := mqTerminal(t)
	s.mq(strings.Repeat("other\n", 130), "pub", "--queue", "mail", "--lines")
	s.mq("", "pub", "--queue", "mail", "invoice", "-H", "tenant=acme")
	ids := regexp.MustCompile(`(?m)^\d+-\d+`).FindAllString(s.mq("", "peek", "mail", "--limit", "0"), -1)
	require.Len(t, ids, 131)
	s.mq("", append([]string{"reject", "mail"}, ids...)...)

	require.Contains(t, s.mq("", "dlq", "list", "mail", "--search", "tenant=acme"), "invoice")
	require.Contains(t, s.run("", "mq", "dlq", "list", "mail").errOut, "--limit 0")
	require.Equal(t, 120, strings.Count(s.mq("", "dlq", "list", "mail", "--limit", "120"), "other"))
	require.Contains(t, s.mq("", "dlq", "list", "mail", "--limit", "0"), "invoice")
	require.Contains(t, s.mq("", "queues", "get", "mail"), "kept forever; when full: reject publishes")

	require.Contains(t, s.run("", "mq", "dlq", "delete", "mail").errOut, "--all")
	require.Contains(t, s.run("", "mq", "dlq", "delete", "mail", ids[0], "--all").errOut, "either")
	require.Equal(t, "131 messages deleted\n", s.mq("", "dlq", "delete", "mail", "--all"))
}

func TestCommandThatExceedsItsTimeoutFails(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "queues", "update", "mail", "--max-deliveries", "1")
	s.mq("", "pub", "--queue", "mail", "export")

	s.mq("", "sub", "mail", "-n", "1", "--handler-timeout", "100ms", "--", "sleep", "600")
	require.Contains(t, s.mq("", "dlq", "list", "mail", "-o", "json"), "timeout: the handler exceeded its time limit of 100ms")
	require.Contains(t, s.run("", "mq", "sub", "mail", "--handler-timeout", "1m").errOut, "requires a command")
}

// systemd sends SIGTERM to the consumer and to its commands.
func TestCommandStoppedWithItsConsumerSkipsTheBackOff(t *testing.T) {
	for ending, want := range map[string]string{"kill -TERM $$": "export", "exit 1": "no messages"} {
		s := mqTerminal(t)
		s.mq("", "pub", "--queue", "mail", "export")
		stopped := filepath.Join(t.TempDir(), "stopped")
		consumer := s.start("", "mq", "sub", "mail", "--", "sh", "-c", "echo started; until [ -e "+stopped+" ]; do sleep 0.05; done; "+ending)
		wait.For(t, "the command starts", func() bool { return consumer.out.String() != "" })

		consumer.cancel()
		require.NoError(t, os.WriteFile(stopped, nil, 0o600))
		s.end(consumer)
		require.Contains(t, s.mq("", "pull", "mail"), want, "after %q", ending)
	}
}

// A command that does not exist uses up no delivery attempt.
func TestMissingCommandForMessages(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "pub", "orders", "x", "-k", "order.a")
	r := s.run("", "mq", "sub", "mail", "--", "./no-such-command")
	require.Equal(t, exit.Usage, r.code, r.errOut)
	require.Contains(t, r.errOut, "cannot run ./no-such-command")
	require.Regexp(t, `mail +- +1 +0 `, s.mq("", "lag"))
}

// An update changes what its flags name, and nothing else.
func TestUpdateTopicsAndQueues(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "topics", "update", "orders", "--description", "sales", "--producers", "shop,till")
	out := s.mq("", "topics", "get", "orders")
	require.Regexp(t, `producers +shop till\n`, out)
	require.Regexp(t, `retention +1h0m0s\n`, out)
	s.mq("", "queues", "update", "mail", "--max-deliveries", "3")
	require.Regexp(t, `back-off +1h0m0s,2h0m0s\ndead letters +after 3 deliveries: keep`, s.mq("", "queues", "get", "mail"))
	require.Equal(t, exit.Usage, s.run("", "mq", "queues", "update", "mail").code)
}

func TestDelayedMessageCommands(t *testing.T) {
	s := mqTerminal(t)
	var published mqapi.Published
	require.NoError(t, json.Unmarshal([]byte(s.mq("", "pub", "orders", "late", "-k", "order.a", "--delay", "1h", "-o", "json")), &published))
	require.Contains(t, s.mq("", "delayed"), published.IDs[0])
	s.mq("", "delayed", "cancel", "orders", published.IDs[0])
	require.NotContains(t, s.mq("", "delayed"), published.IDs[0])
}

func TestDelayAndIDStraightOnAQueue(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "queues", "create", "later", "--dedupe-window", "1h")
	require.Regexp(t, `dedupe window +1h`, s.mq("", "queues", "get", "later"))

	id := strings.Fields(s.mq("", "pub", "--queue", "later", "call back", "--delay", "2h", "--id", "a"))[1]
	require.Contains(t, s.mq("", "pub", "--queue", "later", "again", "--id", "a"), id+" (duplicate)")
	require.Contains(t, s.mq("", "delayed", "list", "--queue", "later"), "call back")

	s.mq("", "delayed", "cancel", "--queue", "later", id)
	require.NotContains(t, s.mq("", "delayed"), "call back")
}

func TestQueueWithControlCharactersInItsName(t *testing.T) {
	const name = "a/b.\x1b[2J"
	s := mqTerminal(t)
	require.NotContains(t, s.mq("", "queues", "create", name), "\x1b")
	s.mq("", "pub", "--queue", name, "hello")
	require.Contains(t, s.mq("", "sub", name, "-n", "1"), `"a/b.\x1b[2J" hello`)
	require.Contains(t, s.run("", "mq", "pub", "--queue", name, "x", "--producer", "shop").errOut, "needs a topic")

	cells := strings.Fields(s.mq("", "bind", "orders", name, "-H", "region=eu"))
	s.mq("", "unbind", "orders", name, "--id", cells[len(cells)-1])
	require.NotContains(t, s.mq("", "bindings"), "region")
}

func TestCreateCommandsConfirmInOneLine(t *testing.T) {
	s := newTerminal(t)
	for _, c := range [][2]string{
		{"mq topics create orders", "created topic orders"},
		{"mq queues create mail", "created queue mail"},
		{"mq bind orders mail", `bound queue mail to topic orders with ID \S+`},
		{"mq groups create mail a", "created consumer group a"},
		{"mq vhosts create test", "created virtual host test"},
		{"mq queues create mail --vhost test", "created queue mail"},
		{"mq policies set cap . max-length=3", "saved policy cap"},
		{"auth role set shop", "saved role shop"},
		{"auth user set ann --role shop", "saved user ann"},
		{"auth service set till", "saved service account till"},
		{"alert set full --backlog 9 --topic orders", "saved alert rule full"},
	} {
		require.Regexp(t, "^"+c[1]+"\n$", s.run("", strings.Fields(c[0])...).out)
	}
	require.Contains(t, s.mq("", "queues", "create", "audit", "-o", "json"), `"ack_wait": "5s"`)
}

func TestListsSayWhyMessagesWait(t *testing.T) {
	s := mqTerminal(t)
	requireState := func(state string) {
		t.Helper()
		require.Regexp(t, `mail .* `+state+` `, s.mq("", "lag"))
		require.Regexp(t, `mail .* `+state+`\n`, s.mq("", "queues", "list"))
	}

	updated := s.mq("", "queues", "update", "mail", "--rate", "1", "--max-unacked", "5", "--ttl", "1h")
	require.Regexp(t, `rate +1 delivery a minute .*\nmax unacked +5 messages`, updated)
	s.mq("", "pub", "--queue", "mail", "first")
	s.mq("", "pub", "--queue", "mail", "second")
	requireState("active")
	require.Equal(t, "first\n", s.mq("", "sub", "mail", "-n", "1", "--raw"))
	requireState("rate-limited")

	paused := s.run("", "mq", "queues", "pause", "mail")
	require.Zero(t, paused.code)
	require.Contains(t, paused.errOut, "messages still expire after the queue's ttl of 1h")
	requireState("queue-paused")
	require.Contains(t, s.run("", "mq", "pull", "mail").errOut, "the queue is paused")

	s.mq("", "queues", "update", "mail", "--rate", "0")
	s.mq("", "queues", "resume", "mail")
	require.Equal(t, "second\n", s.mq("", "sub", "mail", "-n", "1", "--raw"))
	require.Equal(t, exit.NotFound, s.run("", "mq", "groups", "pause", "mail", "defualt").code)
}

func TestPublishNotesAMessageThatIsDropped(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "topics", "create", "events")
	s.mq("", "bind", "events", "mail", "wanted")
	require.Contains(t, s.run("", "mq", "pub", "events", "x").errOut, "topic events routed 1 message to no queue")
}

func TestEmptyNameDoesNotDeleteTheOnlyGroup(t *testing.T) {
	s := mqTerminal(t)
	s.mq("", "pub", "orders", "precious", "-k", "order.a")

	require.Contains(t, s.run("", "mq", "groups", "delete", "mail", "").errOut, "nekoq mq purge")
	require.Contains(t, s.mq("", "peek", "mail"), "precious")
}

func TestPauseOfAMissingGroupNamesTheDefaultOne(t *testing.T) {
	s := mqTerminal(t)
	require.Contains(t, s.run("", "mq", "groups", "pause", "mail", "-").errOut, `pass the empty name ""`)
	require.Contains(t, s.mq("", "groups", "pause", "mail", ""), "paused")
}
