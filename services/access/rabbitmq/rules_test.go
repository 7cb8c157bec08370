package accounts

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/services/auth"
)

func TestRabbitPatterns(t *testing.T) {
	for expression, want := range map[string]string{
		``: "[] true", `^$`: "[] true", `.*`: "[*] true", `^.*$`: "[*] true", `.+`: "[*] true", `^`: "[*] true",
		`^app\.`:                       "[app.*] true",
		`^(amq\.gen.*|amq\.default)$`:  "[amq.default amq.gen*] true",
		`^orders?$|^[Ll]og[-_]1$|^é.*`: "[Log-1 Log_1 log-1 log_1 order orders é*] true",
		`celery.*`:                     "[celery*] false",
		`^amq.default$`:                "[amq.default] false",
		`^a$|^b\d+$`:                   "[a] false",
		`^(?!amq\.).*`:                 "[] false",
		`^[a-z]{900}$`:                 "[] false",

		strings.Repeat("a", maxPatternBytes+1): "[] false",
	} {
		require.Equal(t, want, fmt.Sprint(namesMatching(expression)), "%.50s", expression)
	}
}

func TestRabbitPatternsAreExactOrNarrower(t *testing.T) {
	part := text(4, "a", "b", `\.`, ".", ".*", ".+", ".?", "^", "$", "a*", "b+", "a?", "[ab]", "[^a]", "(?i:a)", "(a|b$)", "(^|a)", "a{1,2}", `\b`)
	probes := allTexts(4, "a", "b", ".", "A")

	rapid.Check(t, func(t *rapid.T) {
		for _, form := range []string{"(%s%s)", "^%s%s", "^(%s|%s)$", "^%s$|^%s"} {
			re := regexp.MustCompile(fmt.Sprintf(form, part.Draw(t, "first"), part.Draw(t, "second")))
			n, exact := namesMatching(re.String())

			for _, name := range probes {
				if got := n.has(name); got != re.MatchString(name) && (got || exact) {
					t.Fatalf("%s became %q (exact: %v), which is wrong for %q", re, n, exact, name)
				}
			}
		}
	})
}

// Each case compares a row of the permissions in docs/amqp.md with RabbitMQ's check.
func TestRabbitPermissionsAreNeverWidened(t *testing.T) {
	patterns := []string{`^$`, `.*`, `^a`, `^b$`, `^(a1|amq\.default)$`}
	for _, joined := range allTexts(3, "0", "1", "2", "3", "4")[30:] {
		p := RabbitPermission{Configure: patterns[joined[0]-'0'], Write: patterns[joined[1]-'0'], Read: patterns[joined[2]-'0']}
		configure, write, read := regexp.MustCompile(p.Configure).MatchString, regexp.MustCompile(p.Write).MatchString, regexp.MustCompile(p.Read).MatchString

		s := &Set{}
		lines := rabbitRules(subject{set: s}, p, nil).lines
		allows := checker(t, lines, "amqp")
		toDefault := checker(t, append(lines, "allow write topic"), "amqp")(auth.Write, "topic", defaultExchange)

		for _, q := range []string{"a1", "a2", "b", "c"} {
			require.Equal(t, configure(q), allows(auth.Admin, "topic", q) && allows(auth.Delete, "topic", q), p)
			require.Equal(t, write(q), allows(auth.Write, "topic", q), p)
			require.Equal(t, write(defaultExchange), toDefault && allows(auth.Write, "queue", q), p)
			require.Equal(t, read(q), allows(auth.Read, "queue", q) && allows(auth.Write, "queue", q), p)

			declares := allows(auth.Admin, "queue", q)
			require.True(t, declares == configure(q) || !declares && len(s.left) > 0, p)
			require.Equal(t, read(q) || declares, allows(auth.Delete, "queue", q), p)

			for _, exchange := range []string{"a1", "b", "c"} {
				binds := declares && allows(auth.Read, "topic", exchange)
				require.True(t, binds == (write(q) && read(exchange)) || !binds && len(s.changed) > 0, p)
			}
		}
	}
}

func TestRabbitTopicPermissions(t *testing.T) {
	s := FromRabbitMQ(RabbitMQ{
		VHost: "/", Users: []RabbitUser{{Name: "ann", Tags: []any{"administrator"}}, {Name: "bob"}},
		Permissions:      []RabbitPermission{{"ann", "/", ".*", ".*", ".*"}, {"bob", "other", ".*", ".*", ".*"}},
		TopicPermissions: []RabbitTopicPermission{{"ann", "/", "events", `^{username}\.`, ".*"}, {"ann", "other", "logs", "", ""}},
	})
	require.Len(t, s.users, 1)
	require.Contains(t, fmt.Sprint(s.left), `write on the exchange "events"`)
	require.Contains(t, fmt.Sprint(s.changed), "administrator")

	allows := checker(t, s.roles[0].Rules, "amqp")
	require.False(t, allows(auth.Write, "topic", "events"))
	require.True(t, allows(auth.Read, "topic", "events"))
	require.True(t, allows(auth.Write, "topic", "logs"))
}
