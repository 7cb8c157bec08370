package binary_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/trust"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// step is one request of a script in testdata/release, and must succeed. Its line is "METHOD PATH BODY",
// "METHOD URL" for a server other than the node, "nekoq ARGS", or "APPEND FILE LINE" for a file that pipelines
// can read. Indented lines after it add:
//
//	want TEXT        the response contains the text; a GET is repeated until it does
//	not TEXT         the response does not contain the text
//	fails TEXT       the request must fail instead, with an error that contains the text
//	save NAME FIELD  {{NAME}} stands for this field of the response from now on, such as ids.0
//	as TOKEN         the token to send
//	header NAME TEXT a header to send
//	unless restored  the step needs an agent, data that backups lack, or a number that a restore skips
//	since VERSION    releases of an earlier cluster version leave the step out
//	ignore FIELDS    fields of the response that may differ after an upgrade
type step struct {
	request string
	options map[string][]string
}

var stepOptions = []string{"want", "not", "fails", "save", "as", "header", "unless", "since", "ignore"}

// readScript reads a script whose steps may have stepOptions and moreOptions.
func readScript(t *testing.T, path string, moreOptions ...string) (steps []step) {
	for line := range strings.Lines(readFile(t, path)) {
		text := strings.TrimSpace(line)
		switch {
		case text == "" || text[0] == '#':
		case line[0] == '\t':
			option, value, _ := strings.Cut(text, " ")
			require.Contains(t, slices.Concat(stepOptions, moreOptions), option)
			last := steps[len(steps)-1]
			last.options[option] = append(last.options[option], value)
		default:
			steps = append(steps, step{text, map[string][]string{}})
		}
	}
	return steps
}

// scripts runs scripts that share their variables.
type scripts struct {
	vars map[string]string
	cli  string // the binary that "nekoq" stands for

	version  int    // the cluster version of the release
	files    string // the directory of the runtime
	restored bool   // the node was restored from a backup
}

// steps returns the scripts of this name for all cluster versions up to that of the release.
func (s *scripts) steps(t *testing.T, name string) (steps []step) {
	paths, err := filepath.Glob(fmt.Sprintf("testdata/release/v[1-%d]/%s", s.version, name))
	require.NoError(t, err)
	require.NotEmpty(t, paths, name)

	for _, path := range paths {
		steps = append(steps, readScript(t, path)...)
	}
	return slices.DeleteFunc(steps, func(step step) bool {
		return slices.ContainsFunc(step.options["since"], func(version string) bool { return version > strconv.Itoa(s.version) })
	})
}

// response is the result of a step.
type response struct {
	step
	body    string
	skipped bool
}

func (s *scripts) run(t *testing.T, n *process.Nekoq, name string) []response {
	t.Helper()
	return s.runSteps(t, n, name, s.steps(t, name))
}

func (s *scripts) runSteps(t *testing.T, n *process.Nekoq, name string, steps []step) (responses []response) {
	t.Helper()
	for _, step := range steps {
		if s.restored && slices.Contains(step.options["unless"], "restored") {
			responses = append(responses, response{step: step, skipped: true})
			continue
		}

		var body string
		what := fmt.Sprintf("%s on %s: %s", name, n.ID, step.request)
		wait.NoError(t, what, func() (err error) {
			var repeatable bool
			body, repeatable, err = s.send(t, n, step)
			if texts := step.options["fails"]; texts != nil {
				err = checkFailure(err, body, texts)
			}
			if err == nil {
				err = s.check(t, step, body)
			}
			if err != nil {
				err = fmt.Errorf("%w\n%s", err, body)
			}
			if !repeatable {
				require.NoError(t, err, what)
			}
			return err
		})

		for _, save := range step.options["save"] {
			variable, field, _ := strings.Cut(save, " ")
			s.vars[variable] = jsonField(t, body, field)
		}
		responses = append(responses, response{step: step, body: body})
	}
	return responses
}

func (s *scripts) send(t *testing.T, n *process.Nekoq, step step) (body string, repeatable bool, err error) {
	caller := *n
	for _, token := range step.options["as"] {
		caller.Token = s.expand(t, token)
	}

	verb, rest, _ := strings.Cut(s.expand(t, step.request), " ")
	path, payload, _ := strings.Cut(rest, " ")
	switch verb {
	case "nekoq":
		args := strings.Fields(step.request)[1:]
		for i := range args {
			args[i] = s.expand(t, args[i]) // after splitting, since a path may contain spaces
		}
		body, err = runCLI(t, s.cli, &caller, args...)
		return body, false, err
	case "APPEND":
		return "", false, appendLine(filepath.Join(s.files, path), payload)
	}

	url, do := path, http.DefaultClient.Do
	if strings.HasPrefix(path, "/") {
		url, do = caller.URL(path), caller.Do
	}
	req, err := http.NewRequestWithContext(wait.Context(t), verb, url, strings.NewReader(payload))
	require.NoError(t, err)
	for _, header := range step.options["header"] {
		name, value, _ := strings.Cut(s.expand(t, header), " ")
		req.Header.Set(name, value)
	}

	res, err := do(req)
	if err != nil {
		return "", false, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if status := res.StatusCode; status >= http.StatusMultipleChoices {
		return string(text), status == http.StatusServiceUnavailable || (verb == "GET" && status >= 500), fmt.Errorf("status %d", status)
	}
	return string(text), verb == "GET", err
}

func appendLine(path, line string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(file, line)
	return errors.Join(err, file.Close())
}

func (s *scripts) check(t *testing.T, step step, body string) error {
	for option, want := range map[string]bool{"want": true, "not": false} {
		for _, text := range step.options[option] {
			if strings.Contains(body, s.expand(t, text)) != want {
				return fmt.Errorf("%s %s", option, text)
			}
		}
	}
	return nil
}

// checkFailure returns nil if a request has failed with all the texts in its response.
func checkFailure(err error, body string, texts []string) error {
	if err == nil {
		return errors.New("it has succeeded, but must fail")
	}
	for _, text := range texts {
		if !strings.Contains(body, text) {
			return fmt.Errorf("it must fail with %q: %w", text, err)
		}
	}
	return nil
}

var scriptVariable = regexp.MustCompile(`\{\{\w+\}\}`)

func (s *scripts) expand(t *testing.T, text string) string {
	return scriptVariable.ReplaceAllStringFunc(text, func(use string) string {
		name := strings.Trim(use, "{}")
		require.Contains(t, s.vars, name)
		return s.vars[name]
	})
}

// runCLI runs a command of a binary against a node, in the node's parent directory.
func runCLI(t *testing.T, bin string, n *process.Nekoq, args ...string) (string, error) {
	out, err := cliCommand(t, bin, n, args...).CombinedOutput()
	return string(out), err
}

func cliCommand(t *testing.T, bin string, n *process.Nekoq, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), bin, args...)
	cmd.Dir = filepath.Dir(n.Dir)
	cmd.Env = []string{"NEKOQ_ENDPOINTS=" + n.Native, "NEKOQ_TOKEN=" + n.Token, "NEKOQ_TIMEOUT=" + wait.Timeout.String()}
	if n.TLS != nil {
		cmd.Env = append(cmd.Env, "NEKOQ_CA="+filepath.Join(n.Dir, trust.Folder, trust.AuthorityFile))
	}
	return cmd
}

func decodeJSON(t *testing.T, text string) (value any) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	require.NoError(t, decoder.Decode(&value), text)
	return value
}

// jsonField returns the value at a path such as messages.0.receipt, as text.
func jsonField(t *testing.T, text, path string) string { return fmt.Sprint(jsonValue(t, text, path)) }

func jsonValue(t *testing.T, text, path string) any {
	value := decodeJSON(t, text)
	for name := range strings.SplitSeq(path, ".") {
		list, _ := value.([]any)
		object, _ := value.(map[string]any)
		value = object[name]
		if i, err := strconv.Atoi(name); err == nil && i < len(list) {
			value = list[i]
		}
		require.NotNil(t, value, "%s of %s", path, text)
	}
	return value
}
