package manual

import (
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// These tests check the names in the written pages against the generated ones, which other tests keep equal
// to the code. TestManualNamesOnlyExistingMetrics in package server checks the metrics.

func (l line) spans() (spans []string) {
	for _, span := range codeSpan.FindAllString(l.text, -1) {
		spans = append(spans, strings.Trim(span, "`"))
	}
	return spans
}

// codeIn yields the code spans of the written pages and the lines of their shell blocks, each after its position.
func codeIn(pages []page) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for _, p := range slices.DeleteFunc(pages, page.generated) {
			for _, l := range p.code() {
				if !yield(fmt.Sprintf("%s:%d", p.path, l.number), l.text) {
					return
				}
			}
		}
	}
}

func (p page) code() (code []line) {
	for _, l := range p.prose {
		for _, span := range l.spans() {
			code = append(code, line{l.number, span})
		}
	}

	for _, b := range p.blocks {
		if b.language == "sh" {
			for text := range strings.SplitSeq(strings.ReplaceAll(b.text(), "\\\n", ""), "\n") {
				code = append(code, line{b.lines[0].number, text})
			}
		}
	}
	return code
}

var (
	commandHeading = regexp.MustCompile(`^### (nekoq(?: [a-z-]+)+)(.*)`)
	flagItem       = regexp.MustCompile("^- `(?:(-\\w), )?(--[\\w-]+)(?:.*\\(alias (--[\\w-]+)\\))?")
	invocation     = regexp.MustCompile(`(?:^|\$ |[(|;&] ?|=\S* |sudo (?:-u \S+ )?)nekoq( [^|;&#)]*)`)
	flagName       = regexp.MustCompile(`^--?[a-z][\w-]*`)
	subcommandName = regexp.MustCompile(`^[a-z][a-z-]*$`)
)

// cli has the commands of docs/reference/cli.md by their path. The root has the flags that all share.
type cli map[string]*cliCommand

type cliCommand struct {
	path    string
	flags   []string
	hasArgs bool
}

func readCLI(t *testing.T) cli {
	current := &cliCommand{path: "nekoq", flags: []string{"--help", "--version"}}
	commands := cli{"nekoq": current, "nekoq completion": {hasArgs: true}, "nekoq help": {hasArgs: true}}

	for _, l := range readPage(t, "docs/reference/cli.md").prose {
		if match := commandHeading.FindStringSubmatch(l.text); match != nil {
			current = &cliCommand{path: match[1], hasArgs: match[2] != ""}
			commands[match[1]] = current
		}
		if aliases, ok := strings.CutPrefix(l.text, "Aliases: "); ok {
			parent := current.path[:strings.LastIndex(current.path, " ")]
			for alias := range strings.SplitSeq(aliases, ", ") {
				commands[parent+" "+alias] = current
			}
		}
		if match := flagItem.FindStringSubmatch(l.text); match != nil {
			current.flags = append(current.flags, match[1:]...)
		}
	}
	return commands
}

// check checks the subcommands and flags of each call of nekoq in a line of shell code.
func (commands cli) check(code string) error {
	for _, match := range invocation.FindAllStringSubmatch(quoted.ReplaceAllString(code, "_"), -1) {
		own, _, _ := strings.Cut(match[1], " -- ")
		words := strings.Fields(own)

		c, flags := commands["nekoq"], commands["nekoq"].flags
		for i, word := range words {
			mayBeValue := i > 0 && strings.HasPrefix(words[i-1], "-")
			if sub := commands[c.path+" "+word]; sub != nil {
				c, flags = sub, slices.Concat(flags, sub.flags)
			} else if subcommandName.MatchString(word) && !mayBeValue && !c.hasArgs {
				return fmt.Errorf("%s has no command %s", c.path, word)
			}
		}

		for _, word := range words {
			if name := flagName.FindString(word); name != "" && !slices.Contains(flags, name) {
				return fmt.Errorf("%s has no flag %s", c.path, name)
			}
		}
	}
	return nil
}

// foreignFlags belong to other programs, and stand in the manual without them.
var foreignFlags = []string{"--arm64", "--cacert", "--client-cert-auth", "--no-build-isolation", "--riscv", "--without-mingle"}

func TestNamedCommandsExist(t *testing.T) {
	commands := readCLI(t)
	assert.ErrorContains(t, commands.check("A=b nekoq kv fetch x"), "no command fetch")
	assert.ErrorContains(t, commands.check("true && nekoq kv get x --ttl 1s"), "no flag --ttl")

	flags := slices.Clone(foreignFlags)
	for _, c := range commands {
		flags = append(flags, c.flags...)
	}

	for position, code := range codeIn(readManual(t)) {
		if err := commands.check(code); err != nil {
			t.Errorf("%s: %v", position, err)
		}
		if name := flagName.FindString(code); strings.HasPrefix(name, "--") && !slices.Contains(flags, name) {
			t.Errorf("%s: no command has the flag %s", position, name)
		}
	}
}

// firstCells returns the names that begin the table rows of a page.
func firstCells(p page) (names []string) {
	for _, l := range p.prose {
		if strings.HasPrefix(l.text, "| `") {
			names = append(names, l.spans()[0])
		}
	}
	return names
}

var (
	dottedName      = regexp.MustCompile(`(?:^|--set '?)([a-z]+(?:\.[a-z0-9_]+)+\*?)(?:$| ?=|\.\*)`)
	settingVariable = regexp.MustCompile(`\bNEKOQ_(\w+__\w+)`)
	fileExtension   = regexp.MustCompile(`\.(db|json|key|log|md|pem|toml|yaml)$`)
)

func TestNamedSettingsExist(t *testing.T) {
	settings, operations := firstCells(readPage(t, "docs/reference/settings.md")), firstCells(readPage(t, "docs/reference/permissions.md"))
	begins := func(prefix string) bool {
		return slices.ContainsFunc(settings, func(key string) bool { return strings.HasPrefix(key+".", prefix) })
	}
	exists := func(name string) bool { return begins(strings.TrimSuffix(name+".", "*.")) }

	for position, code := range codeIn(readManual(t)) {
		for _, match := range settingVariable.FindAllStringSubmatch(code, -1) {
			if !exists(strings.ToLower(strings.ReplaceAll(match[1], "__", "."))) {
				t.Errorf("%s: %s names no setting", position, match[0])
			}
		}

		for _, match := range dottedName.FindAllStringSubmatch(code, -1) {
			name := match[1]
			section, _, _ := strings.Cut(name, ".")
			isOther := !exists(section) || slices.Contains(operations, name) || fileExtension.MatchString(name)
			if !exists(name) && (!isOther || strings.HasPrefix(match[0], "--set")) {
				t.Errorf("%s: there is no setting %s", position, name)
			}
		}
	}
}

var permission = regexp.MustCompile(`(?:^|\b(?:allow|deny) )((?:(?:read|write|delete|watch|publish|consume|admin),?)+) ([a-z_]+)(/[a-z_]+)?(?:[/*'"A-Z-]|$)`)

// includedActions are granted with another action.
var includedActions = map[string]string{"read": "watch", "write": "delete"}

// A permission that no operation requires would grant nothing.
func TestNamedPermissionsAreRequiredSomewhere(t *testing.T) {
	// The parts of system and auth are fixed. Below the other kinds, users choose the names.
	resource := func(match []string) string {
		if match[2] == "system" || match[2] == "auth" {
			return match[2] + match[3]
		}
		return match[2]
	}

	required := map[[2]string]bool{}
	for _, l := range readPage(t, "docs/reference/permissions.md").code() {
		if match := permission.FindStringSubmatch(l.text); match != nil {
			required[[2]string{match[1], match[2]}], required[[2]string{match[1], resource(match)}] = true, true
		}
	}

	for position, code := range codeIn(readManual(t)) {
		for _, match := range permission.FindAllStringSubmatch(code, -1) {
			for action := range strings.SplitSeq(match[1], ",") {
				if on := resource(match); !required[[2]string{action, on}] && !required[[2]string{includedActions[action], on}] {
					t.Errorf("%s: no operation requires %s %s", position, action, on)
				}
			}
		}
	}
}

var history = regexp.MustCompile("(?i)commit `?[0-9a-f]{7,}|cluster version \\d|reaches version \\d|\\b0\\.[1-7]\\.0\\b[^./]|\\bformat \\d\\b|(earlier|older|previous) versions? of NekoQ")

func TestOnlyCompatibilityNamesVersions(t *testing.T) {
	for _, p := range readManual(t) {
		if p.name() == "compatibility" || p.name() == "upgrade" {
			continue
		}
		for _, l := range p.prose {
			if text := history.FindString(l.text); text != "" {
				t.Errorf("%s:%d: %q belongs in CHANGELOG.md", p.path, l.number, text)
			}
		}
	}
}
