package release_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A test of the command line proves that this file holds the help of its commands.
const commandsFile = "docs/reference/cli.md"

func TestCommandsAndFlagsOfTheReleaseRemain(t *testing.T) {
	old, now := readBoth(t, commandsFile)
	require.Subset(t, commands(old), []string{"nekoq kv put", "nekoq kv put --output string", "nekoq kv put -o for --output", "nekoq mq pub alias publish"})
	requireNone(t, brokenCommands(t, old, now))
}

func TestCommandCheckFails(t *testing.T) {
	const old = "### nekoq kv get\n\nAliases:\n  get, show\n\nFlags:\n  -r, --revision int   read the past\n      --stale          read locally\n"
	checkEdits(t, old, brokenCommands, []edit{
		{"kv get", "kv read", "nekoq kv get"},
		{"get, show", "get", "alias show"},
		{"--stale", "--local", "--stale"},
		{"--stale     ", "--stale int", "--stale"},
		{"revision int", "revision duration", "--revision int"},
		{"-r, ", "    ", "-r for --revision"},
		{"      --stale", "  -s, --stale", ""},
		{"--revision int   read the past", "--at int   read the past (alias --revision)", ""},
		{"read locally", "skip the leader", ""},
	})
}

func TestCommandCheckExpandsSharedFlags(t *testing.T) {
	const old = "## Global flags\n\n- `-o, --output string`: format\n\n" +
		"## Connection flags\n\nAll but `nekoq serve`.\n\n- `--user string`: who\n\n" +
		"## Commands\n\n### nekoq serve\n\n### nekoq kv get `KEY`\n\nAliases: show\n\n- `--stale`: read locally\n"
	require.NotContains(t, commands(old), "nekoq serve --user string")
	checkEdits(t, old, brokenCommands, []edit{
		{"-o, ", "", "nekoq serve -o for --output"},
		{"--user", "--login", "nekoq kv get --user string"},
		{"`nekoq serve`", "`nekoq serve`, `nekoq kv`", "nekoq kv get --user string"},
		{"- `--stale", "- `--user`: a switch\n- `--stale", "nekoq kv get --user string"},
		{"Aliases: show", "", "alias show"},
		{"All but `nekoq serve`.", "", ""},
	})
}

func brokenCommands(_ *testing.T, old, now string) []string {
	return missing(commands(old), commands(now))
}

var (
	aliasLine = regexp.MustCompile(`(?m)^Aliases:\s+(.*)$`)
	flagLine  = regexp.MustCompile("(?m)^(?:- `|  |      )" + `(?:(-\w), )?(--[\w-]+)( \w+)?(?:.*\(alias (--[\w-]+)\))?`) // a list item, or a line of --help
)

// commands lists the commands of the reference, their aliases, and their flags with types and short forms.
// A reference may repeat the global and connection flags for every command, or list them once.
func commands(reference string) (all []string) {
	sections := strings.Split("\n"+reference, "\n### ")
	global, connection := chapter(sections[0], "Global flags"), chapter(sections[0], "Connection flags")

	for _, section := range sections[1:] {
		command, help, _ := strings.Cut(section, "\n")
		command, _, _ = strings.Cut(command, " `") // its arguments
		all = append(all, command)

		if aliases := aliasLine.FindStringSubmatch(help); aliases != nil {
			words := strings.Fields(command)
			for alias := range strings.SplitSeq(aliases[1], ", ") {
				if alias != words[len(words)-1] {
					all = append(all, command+" alias "+alias)
				}
			}
		}

		help += "\n" + global
		if top := strings.Join(strings.Fields(command)[:2], " "); !strings.Contains(connection, "`"+top+"`") { // not among the exceptions
			help += "\n" + connection
		}
		seen := map[string]bool{} // a command's own flag hides a shared one of the same name
		for _, flag := range flagLine.FindAllStringSubmatch(help, -1) {
			short, kind := flag[1], flag[3]
			for _, long := range []string{flag[2], flag[4]} {
				if long == "" || seen[long] {
					continue
				}
				seen[long] = true
				all = append(all, command+" "+long+kind)
				if short != "" {
					all = append(all, command+" "+short+" for "+long)
				}
			}
		}
	}
	return all
}

// chapter returns the text below a second-level heading.
func chapter(text, title string) string {
	_, text, _ = strings.Cut(text, "\n## "+title+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}
