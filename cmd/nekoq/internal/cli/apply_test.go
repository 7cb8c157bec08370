package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/cmd/nekoq/internal/cli/exit"
)

func TestApplyChecksAndAsksBeforeItDeletesMessages(t *testing.T) {
	s, file := newTerminal(t), filepath.Join(t.TempDir(), "shop.yaml")
	apply := func(text, answer string, code int, flags ...string) string {
		t.Helper()
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		r := s.run(answer, append([]string{"apply", "-f", file}, flags...)...)
		require.Equal(t, code, r.code, r.errOut)
		return r.out + r.errOut
	}

	const topic = "topics: [{name: t, keep_messages: 5}]"
	require.Equal(t, "created topics/t\n1 created\n", apply(topic, "", exit.OK))
	require.Equal(t, "dry run: 1 unchanged\n", apply(topic, "", exit.OK, "--check"))
	require.Contains(t, apply("topics: [{name: t}]", "", exit.Conflict, "--check"), "would change topics/t\n  keep_messages: 5 -> (not set)\n")

	s.ok(t, "", "mq pub t hello")
	require.Contains(t, apply("topics: []", "", exit.Conflict, "--prune"), "topics/t will be deleted, although it holds messages (1)")
	require.Contains(t, s.run("", "export", "topics").out, "name: t\n")
	require.Equal(t, exit.Usage, s.run("topics: []", "apply", "-f", "-", "--prune").code, "standard input names no set")
	require.Contains(t, apply("topics: []", "yes\n", exit.OK, "--prune"), "deleted topics/t")
}

func TestAnUnattendedApplyNeedsTheNamesOfItsLosses(t *testing.T) {
	s := newTerminal(t)
	s.ok(t, "set: s\ntopics: [{name: a, keep_messages: 5}, {name: b, keep_messages: 5}]", "apply -f -")
	s.ok(t, "", "mq pub a hello")
	s.ok(t, "", "mq pub b hello")

	file := filepath.Join(t.TempDir(), "shop.yaml")
	require.NoError(t, os.WriteFile(file, []byte("set: s"), 0o600))
	apply := func(code int, flags string) string {
		t.Helper()
		r := s.run("yes\n", append([]string{"apply", "-f", file, "--prune"}, strings.Fields(flags)...)...)
		require.Equal(t, code, r.code, "%s: %s", flags, r.errOut)
		return r.errOut
	}

	const both = " --confirm topics/a --confirm topics/b"
	apply(exit.Conflict, "--check")
	apply(exit.OK, "--dry-run")
	require.Contains(t, apply(exit.Error, "--check --unattended"), "add"+both)
	require.Contains(t, apply(exit.Error, "--check --unattended --confirm topics/a"), "add --confirm topics/b (")
	require.Empty(t, apply(exit.Conflict, "--check --unattended"+both))
	require.Empty(t, apply(exit.Conflict, "--check --unattended --yes"))

	require.Contains(t, apply(exit.Conflict, "--unattended"), "add"+both)
	require.Contains(t, apply(exit.Conflict, "--unattended --confirm topics/b"), "add --confirm topics/a (")
	require.NotContains(t, apply(exit.OK, "--confirm topics/a"), "topics/a", "it asks only about the other")
	require.Contains(t, apply(exit.OK, "--unattended"+both), "--confirm topics/a names no item that changes")
}

func TestEveryDryRunShowsThePathOfAField(t *testing.T) {
	s := newTerminal(t)
	s.ok(t, "", "mq queues create q")
	for command, c := range map[string]struct{ file, path string }{
		"job":      {"name: x\ntarget:\n  worker:\n    queue: ", "target.worker.queue"},
		"pipeline": {"name: x\nsource: {queue: q}\nsink:\n  topic: ", "sink.topic"},
		"app":      {"name: x\ncommand: [/bin/true]\nenv:\n  K: ", "env.K"},
	} {
		s.ok(t, c.file+"a", "apply -f -")
		require.Contains(t, s.run(c.file+"b", command, "apply", "-f", "-", "--dry-run").out, c.path+`: "a" -> "b"`)
	}
}

func TestApplyWarnsWhenItUndoesAHotfix(t *testing.T) {
	s := newTerminal(t)
	apply := func(content string, flags ...string) string {
		t.Helper()
		r := s.run("config: [{name: default/shop/k, content: "+content+"}]", append([]string{"apply", "-f", "-"}, flags...)...)
		require.Equal(t, exit.OK, r.code, r.errOut)
		return r.out + r.errOut
	}

	apply("one")
	s.ok(t, "", "config publish default/shop/k hotfix")
	for _, out := range []string{apply("one", "--dry-run"), apply("one")} {
		require.Contains(t, out, "that of release 1, so applying it undoes the changes up to release 2")
		require.Contains(t, out, "\n+hotfix\n")
	}
	require.NotContains(t, apply("one"), "undoes")
	require.NotContains(t, apply("two"), "undoes")
}

func TestApplyAsksWithoutPruningAndACheckTellsAConflictFromADifference(t *testing.T) {
	s := newTerminal(t)
	s.ok(t, "topics: [{name: t, keep_messages: 5}]", "apply -f -")
	s.ok(t, "", "mq pub t one")
	s.ok(t, "", "mq pub t two")

	const lower = "topics: [{name: t, keep_messages: 1}]"
	refused := s.run(lower, "apply", "-f", "-")
	require.Equal(t, exit.Conflict, refused.code)
	require.Contains(t, refused.errOut, "topics/t will be changed, although its new limit drops retained messages (1)")
	require.Contains(t, s.run(lower, "apply", "-f", "-", "--yes").out, "warning: its new limit drops retained messages (1)")

	s.ok(t, "generators: [{name: g, kind: sequence}]", "apply -f -")
	conflict := s.run("generators: [{name: g, kind: ulid}]", "apply", "-f", "-", "--check")
	require.Equal(t, exit.Error, conflict.code, conflict.errOut)
	require.Contains(t, conflict.errOut, `generators "g"`)
}
