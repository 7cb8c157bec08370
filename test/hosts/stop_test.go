package hosts_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// debianPython is the interpreter that sees Debian's modules.
const debianPython = "/usr/bin/python3"

// busyModule has a task and a web app. Both run a shell pipeline that waits for the file "go", and then writes "done".
const busyModule = `
import os, subprocess
from celery import Celery

app = Celery("busy", broker=os.environ["BROKER"])

@app.task
def work():
    pipeline = "{ touch began; until [ -e go ]; do sleep 0.05; done; echo done; } | cat"
    output = subprocess.check_output(pipeline, shell=True, cwd=os.environ["PYTHONPATH"])
    with open(os.environ["PYTHONPATH"] + "/done", "wb") as file:
        file.write(output)

def web(environ, respond):
    work()
    respond("200 OK", [])
    return [b"served"]
`

// busyApp is a script that serves busyModule as the only app of a host.
type busyApp struct {
	supervised
	dir string
	env []string
}

func startBusyApp(t *testing.T, script string, service *api.ServiceSpec) (busyApp, api.Instance) {
	t.Parallel()
	c := startLocalSwitch(t, process.WithAMQP)
	b := busyApp{supervised: supervised{c, c.startAgent("web1"), api.AppRef{Name: "busy"}}, dir: t.TempDir()}
	require.NoError(t, os.WriteFile(filepath.Join(b.dir, "busy.py"), []byte(busyModule), 0o600))

	broker := "pyamqp://" + c.Nodes[0].AMQP
	b.env = []string{"PYTHONPATH=" + b.dir, "BROKER=" + broker}
	_, err := c.Client.Apps().Apply(t.Context(), b.ref, api.AppSpec{
		Command: []string{"/bin/sh", "-c", "exec >" + b.dir + "/log 2>&1; " + script},
		Env:     map[string]string{"PYTHONPATH": b.dir, "BROKER": broker},
		Service: service,
		Stop:    api.StopSpec{Grace: operation.Duration(time.Hour)},
		Update:  api.UpdateSpec{HealthyFor: operation.Duration(time.Millisecond)},
	})
	require.NoError(t, err)
	return b, b.awaitHealthy(0)
}

func (b busyApp) awaitFile(name, content string) {
	b.T.Helper()
	wait.For(b.T, "the file "+name+" has "+strconv.Quote(content), func() bool {
		text, err := os.ReadFile(filepath.Join(b.dir, name))
		return err == nil && strings.Contains(string(text), content)
	})
}

// stopDuringWork stops the app, and lets its work go on once its log shows that the signal has arrived.
func (b busyApp) stopDuringWork(logged string) {
	b.awaitFile("began", "")
	b.MustNekoq("app", "stop", b.ref.Name)
	b.awaitFile("log", logged)

	require.NoError(b.T, os.WriteFile(filepath.Join(b.dir, "go"), nil, 0o600))
	b.awaitFile("done", "done")
	wait.For(b.T, "the processes end", func() bool { return len(b.host.appProcesses()) == 0 })
}

func TestCeleryFinishesItsTaskAtAStop(t *testing.T) {
	const worker = debianPython + " -u -m celery -A busy worker -c 1 --without-gossip --without-mingle"
	for name, script := range map[string]string{"with exec": "exec " + worker, "without exec": worker + "; exit"} {
		t.Run(name, func(t *testing.T) {
			b, _ := startBusyApp(t, script, nil)
			send := exec.CommandContext(t.Context(), debianPython, "-c", "import busy; busy.work.delay()")
			send.Env = b.env
			output, err := send.CombinedOutput()
			require.NoError(t, err, "%s", output)

			b.stopDuringWork("Warm shutdown")
		})
	}
}

func TestGunicornFinishesItsRequestAtAStop(t *testing.T) {
	const server = debianPython + ` -m gunicorn --timeout 0 --graceful-timeout 3600 --bind "$NEKOQ_HOST_ADDRESS:$PORT" busy:web; exit`
	b, instance := startBusyApp(t, server, &api.ServiceSpec{})

	body := make(chan string, 1)
	go func() { body <- fetch(t.Context(), "http://"+b.host.address+":"+strconv.Itoa(instance.Port)) }()
	b.stopDuringWork("Handling signal: term")
	require.Equal(t, "served", wait.Receive(t, "the response", body))
}

// fetch returns the body of a response, or the text of an error.
func fetch(ctx context.Context, url string) string {
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return string(body)
}
