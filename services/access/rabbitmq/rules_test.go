package rabbitmq

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"nekoq/internal/vhost"
	"nekoq/services/access/policy"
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
				if got := n.Has(name); got != re.MatchString(name) && (got || exact) {
					t.Fatalf("%s became %q (exact: %v), which is wrong for %q", re, n, exact, name)
				}
			}
		}
	})
}

// Each case compares a row of the permissions in docs/migrate/amqp.md with RabbitMQ's check.
func TestRabbitPermissionsAreNeverWidened(t *testing.T) {
	checkNeverWidened(t, "/")
	checkNeverWidened(t, "shop/eu")
}

func checkNeverWidened(t *testing.T, host string) {
	patterns := []string{`^$`, `.*`, `^a`, `^b$`, `^(a1|amq\.default)$`}
	for _, joined := range allTexts(3, "0", "1", "2", "3", "4")[30:] {
		p := Permission{VHost: host, Configure: patterns[joined[0]-'0'], Write: patterns[joined[1]-'0'], Read: patterns[joined[2]-'0']}
		configure, write, read := regexp.MustCompile(p.Configure).MatchString, regexp.MustCompile(p.Write).MatchString, regexp.MustCompile(p.Read).MatchString

		s := &findings{}
		lines := rulesFor(s, p, nil).Lines
		allows := checker(t, lines, host)
		toDefault := checker(t, append(lines, "allow write *"), host)(auth.Write, "topic", defaultExchange)

		for _, q := range []string{"a1", "a2", "b", "c"} {
			require.Equal(t, configure(q), allows(auth.Admin, "topic", q) && allows(auth.Delete, "topic", q), p)
			require.Equal(t, write(q), allows(auth.Write, "topic", q), p)
			require.Equal(t, write(defaultExchange), toDefault && allows(auth.Write, "queue", q), p)
			require.Equal(t, read(q), allows(auth.Read, "queue", q) && allows(auth.Write, "queue", q), p)

			declares := allows(auth.Admin, "queue", q)
			require.True(t, declares == configure(q) || (!declares && s.left > 0), p)
			require.Equal(t, read(q) || declares, allows(auth.Delete, "queue", q), p)

			for _, exchange := range []string{"a1", "b", "c"} {
				binds := declares && allows(auth.Read, "topic", exchange)
				require.True(t, binds == (write(q) && read(exchange)) || (!binds && s.changed > 0), p)
			}
		}
	}
}

// text generates strings of up to n parts.
func text(n int, parts ...string) *rapid.Generator[string] {
	return rapid.Map(rapid.SliceOfN(rapid.SampledFrom(parts), 0, n), func(s []string) string { return strings.Join(s, "") })
}

// allTexts returns every string of 1 to n parts.
func allTexts(n int, parts ...string) []string {
	out := append([]string{}, parts...)
	if n > 1 {
		for _, head := range allTexts(n-1, parts...) {
			for _, part := range parts {
				out = append(out, head+part)
			}
		}
	}
	return out
}

type findings struct{ changed, left int }

func (f *findings) Change(string, ...any) { f.changed++ }
func (f *findings) Leave(string, ...any)  { f.left++ }

func checker(t *testing.T, lines []string, host string) func(action auth.Action, kind, name string) bool {
	rules, err := policy.ParseAll("rules", lines)
	require.NoError(t, err)
	set := policy.NewSet(rules)

	return func(action auth.Action, kind, name string) bool {
		kind, names := policy.Of(auth.Resource{Service: "mq", Kind: kind, Name: vhost.Join(host, name)})
		return set.Allows(action, kind, names, "amqp", netip.Addr{})
	}
}

func TestPermissionsStayInTheirHost(t *testing.T) {
	hosts := []string{"/", "a", "a/queue", "a%2Fqueue", "*", "a*", "%2A", "a..b", "a.", `a" via http`, "/a"}
	for _, host := range hosts {
		full := rulesFor(&findings{}, Permission{"ann", host, ".*", ".*", ".*"}, nil).Lines
		for _, other := range hosts {
			require.Equal(t, host == other, checker(t, full, other)(auth.Read, "queue", "q"), "%q in %q", full, other)
			publisher := rulesFor(&findings{}, Permission{"ann", other, "", ".*", ""}, nil)
			require.NoError(t, publisher.Err)
			require.Equal(t, host != other, checker(t, append(publisher.Lines, full...), host)(auth.Delete, "queue", "q"), "%q in %q", publisher.Lines, host)
		}
	}
}
