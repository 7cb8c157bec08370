package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/tools/imports"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

var languages = []string{"go", "python", "ts"}

// program is a block of Go, Python or TypeScript.
type program struct {
	block
	name string // of its files, such as kv_12
}

func (p page) program(b block) (program, bool) {
	name := fmt.Sprintf("%s_%d", strings.ReplaceAll(p.id(), "-", "_"), b.lines[0].number)
	return program{b, name}, slices.Contains(languages, b.language)
}

func (p program) hasMain() bool { return strings.HasPrefix(p.text(), "package ") }

// buildPrograms compiles the programs of the pages into dir.
func buildPrograms(t *testing.T, dir string, pages []page) {
	byLanguage := map[string][]program{}
	for _, p := range pages {
		for _, b := range p.blocks {
			if example, ok := p.program(b); ok {
				require.Contains(t, []string{"", "daemon", "norun"}, b.option, example.name)
				byLanguage[b.language] = append(byLanguage[b.language], example)
			}
		}
	}

	builders := map[string]func(*testing.T, string, []program){"go": buildGo, "python": buildPython, "ts": buildTypeScript}
	for language, programs := range byLanguage {
		require.NoError(t, os.Mkdir(filepath.Join(dir, language), 0o700))
		builders[language](t, filepath.Join(dir, language), programs)
	}
	require.False(t, t.Failed(), "the examples must compile")
}

const goMain = `package main

import ("context"; "log"; "os"; "os/signal"; "syscall"; "time"; "nekoq/client")

var examples = map[string]func(context.Context, *client.Client) error{}

func main() {
	ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	c, err := client.New(client.Config{Endpoints: []string{"127.0.0.1:9313"}, Timeout: 2 * time.Minute})
	if err == nil {
		err = examples[os.Args[1]](ctx, c)
		c.Close()
	}
	if err != nil {
		log.Fatal(err)
	}
}
`

const goExample = `package main

import ("context"; "nekoq/client"; "nekoq/services/errs")
%s
func init() {
	examples[%q] = func(ctx context.Context, c *client.Client) error {
		%s
		return nil
	}
}
`

var goImports = regexp.MustCompile(`^(import \([^)]*\)\s*|import .*\s*)*`)

// buildGo links all function bodies into one binary, which saves a second for each.
func buildGo(t *testing.T, dir string, programs []program) {
	files := []string{writeFile(t, dir, "main.go", goMain)}
	for _, p := range programs {
		if p.hasMain() {
			build(t, ".", "go", "build", "-o", filepath.Join(dir, p.name), writeFile(t, dir, p.name+".go", p.text()))
			continue
		}

		head := goImports.FindString(p.text())
		source, err := imports.Process(p.name+".go", fmt.Appendf(nil, goExample, head, p.name, p.text()[len(head):]), nil)
		require.NoError(t, err)
		files = append(files, writeFile(t, dir, p.name+".go", string(source)))
	}
	build(t, ".", "go", append([]string{"build", "-o", filepath.Join(dir, "examples")}, files...)...)
}

func buildPython(t *testing.T, dir string, programs []program) {
	for _, p := range programs {
		writeFile(t, dir, p.name+".py", "import nekoq; from nekoq import step, txn; client = nekoq.Client()\n"+p.text())
	}

	build(t, root, "cp", "-R", "client/python/src/nekoq", dir)
	build(t, dir, debianPython, "-m", "compileall", "-q", ".")
}

var declaresClient = regexp.MustCompile(`(?m)^(const|await using) client\b`)

// buildTypeScript adds the programs to a copy of the SDK, so that one run of the compiler checks and builds both.
func buildTypeScript(t *testing.T, dir string, programs []program) {
	build(t, filepath.Join(root, "client/typescript"), "cp", "-R", "package.json", "package-lock.json", "tsconfig.json", "src", dir)

	for _, p := range programs {
		source := p.text()
		if !strings.Contains(source, `from "nekoq"`) {
			source = `import { Client, Reject, Retry, step, txn } from "nekoq"; ` + source
		}
		if !declaresClient.MatchString(p.text()) {
			source = `await using client = new (await import("nekoq")).Client(); ` + source
		}
		if p.option == "norun" {
			source = "// @ts-nocheck\n" + source // its packages are not installed
		}
		writeFile(t, dir, "src/"+p.name+".ts", source)
	}

	build(t, dir, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline")
	build(t, dir, "node_modules/.bin/tsc")
}

func writeFile(t *testing.T, dir, name, text string) string {
	path := filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func build(t *testing.T, dir, tool string, args ...string) {
	cmd := exec.CommandContext(t.Context(), tool, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), process.BuildGC)
	out, err := cmd.CombinedOutput()
	assert.NoError(t, err, "%s:\n%s", tool, out)
}

const debianPython = "/usr/bin/python3" // .ci/deps installs its packages

// commandLine returns the command that runs what buildPrograms has put into dir.
func (p program) commandLine(dir string) []string {
	dir = filepath.Join(dir, p.language)
	switch {
	case p.language == "python":
		return []string{debianPython, "-u", filepath.Join(dir, p.name+".py")}
	case p.language == "ts":
		return []string{"node", filepath.Join(dir, "dist", p.name+".js")}
	case p.hasMain():
		return []string{filepath.Join(dir, p.name)}
	default:
		return []string{filepath.Join(dir, "examples"), p.name}
	}
}

var outputComment = regexp.MustCompile(`(?://|#) Output: (.*)`)

// run runs the program as the user would in a second terminal.
func (p program) run(t *testing.T, u user) {
	var expected command
	for _, match := range outputComment.FindAllStringSubmatch(p.text(), -1) {
		expected.output = append(expected.output, match[1])
	}
	isDaemon := p.option == "daemon"
	require.False(t, isDaemon && expected.output == nil, "%s: a daemon needs an Output comment", p.name)

	running, err := process.Start(t.TempDir(), p.name, nil, "env", slices.Concat([]string{"-i", "-C", u.dir}, u.env, p.commandLine(u.binDir))...)
	require.NoError(t, err)
	defer running.Terminate()

	status := 0
	wait.NoError(t, p.name+" is done", func() error {
		select {
		case <-running.Done():
			status = running.ExitCode()
		default:
			if !isDaemon || expected.check(0, running.Logs()) != nil {
				return fmt.Errorf("it has printed:\n%s", running.Logs())
			}
		}
		return nil
	})
	assert.NoError(t, expected.check(status, running.Logs()), "%s:\n%s", p.name, running.Logs())
}
