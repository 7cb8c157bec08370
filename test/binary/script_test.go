package binary_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/trust"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// step is one request of a script in testdata/release. Its line is "METHOD PATH BODY" or "nekoq ARGS", and
// must succeed. Indented lines after it add:
//
//	want TEXT        the response contains the text; a GET is repeated until it does
//	not TEXT         the response does not contain the text
//	save NAME FIELD  {{NAME}} stands for this field of the response from now on, such as ids.0
//	as TOKEN         the token to send
//	ignore FIELDS    fields of the response that may differ after an upgrade
type step struct {
	request string
	options map[string][]string
}

func readScript(t *testing.T, name string) (steps []step) {
	for line := range strings.Lines(readFile(t, filepath.Join("testdata", "release", "v1", name))) {
		text := strings.TrimSpace(line)
		switch {
		case text == "" || text[0] == '#':
		case line[0] == '\t':
			option, value, _ := strings.Cut(text, " ")
			require.Contains(t, []string{"want", "not", "save", "as", "ignore"}, option)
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
}

// response is the result of a step.
type response struct {
	step
	body string
}

func (s *scripts) run(t *testing.T, n *process.Nekoq, name string) (responses []response) {
	t.Helper()
	for _, step := range readScript(t, name) {
		var body string
		what := fmt.Sprintf("%s on %s: %s", name, n.ID, step.request)
		wait.NoError(t, what, func() (err error) {
			var repeatable bool
			body, repeatable, err = s.send(t, n, step)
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
		responses = append(responses, response{step, body})
	}
	return responses
}

func (s *scripts) send(t *testing.T, n *process.Nekoq, step step) (body string, repeatable bool, err error) {
	verb, rest, _ := strings.Cut(s.expand(t, step.request), " ")
	if verb == "nekoq" {
		body, err = runCLI(t, s.cli, n, strings.Fields(rest)...)
		return body, false, err
	}

	caller := *n
	for _, token := range step.options["as"] {
		caller.Token = s.expand(t, token)
	}
	path, payload, _ := strings.Cut(rest, " ")
	status, body := call(t, &caller, verb, path, payload)
	if status >= http.StatusMultipleChoices {
		return body, status == http.StatusServiceUnavailable || verb == "GET" && status >= 500, fmt.Errorf("status %d", status)
	}
	return body, verb == "GET", nil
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
	cmd := exec.CommandContext(t.Context(), bin, args...)
	cmd.Dir = filepath.Dir(n.Dir)
	cmd.Env = []string{"NEKOQ_ENDPOINTS=" + n.Native, "NEKOQ_TOKEN=" + n.Token, "NEKOQ_TIMEOUT=" + wait.Timeout.String()}
	if n.TLS != nil {
		cmd.Env = append(cmd.Env, "NEKOQ_CA="+filepath.Join(n.Dir, trust.Folder, trust.AuthorityFile))
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func decodeJSON(t *testing.T, text string) (value any) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	require.NoError(t, decoder.Decode(&value), text)
	return value
}

// jsonField returns the value at a path such as messages.0.receipt.
func jsonField(t *testing.T, text, path string) string {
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
	return fmt.Sprint(value)
}
