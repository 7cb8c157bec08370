package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"nekoq/hosts/api"
	"nekoq/services/testkit/process"
)

const (
	idleApps = 20
	// settleTime exceeds supervisord's startsecs, before which it counts an exit as a failed start.
	settleTime = 5 * time.Second
)

// supervisor is a process that keeps the idle apps running. Each app writes its process ID to a file.
type supervisor struct {
	name, dir string
	*process.Process
}

func (s supervisor) pidFile(app int) string {
	return filepath.Join(s.dir, fmt.Sprintf("%s-%d.pid", s.name, app))
}

// measureSupervision prints the memory of the agent and of supervisord, and how soon each restarts a killed app.
func (s *settings) measureSupervision(ctx context.Context) error {
	f, err := s.startFleet(ctx, "supervise", 1)
	if err != nil {
		return err
	}
	defer f.close()
	agent, err := f.superviseIdleApps(ctx)
	if err != nil {
		return err
	}
	peer, err := startSupervisord(f.dir)
	if err != nil {
		return err
	}
	defer peer.Stop()

	sides := []supervisor{agent, peer}
	for _, side := range sides {
		for app := range idleApps {
			if _, err := side.awaitPID(ctx, app, 0); err != nil {
				return err
			}
		}
	}
	pause(ctx, settleTime)

	var memory [2]float64
	for i, side := range sides {
		_, anon := side.Memory()
		memory[i] = float64(anon) / (1 << 20)
	}

	// Each app is killed once, so that no backoff has built up.
	var restarts [2][]float64
	for app := range min(max(s.rounds, 5), idleApps) {
		for i, side := range sides {
			took, err := side.restartTime(ctx, app)
			if err != nil {
				return err
			}
			restarts[i] = append(restarts[i], took.Seconds()*1000)
		}
	}

	fmt.Printf("\n## Supervision of %d idle apps\n\n", idleApps)
	w := newTable()
	fmt.Fprintln(w, "\tnekoq\tsupervisord\tratio")
	fmt.Fprintf(w, "RssAnon, MiB\t%.1f\t%.1f\t%.2f\n", memory[0], memory[1], memory[0]/memory[1])
	ours, theirs := medianOf(restarts[0]), medianOf(restarts[1])
	fmt.Fprintf(w, "from kill -9 until the app runs again, ms\t%.0f\t%.0f\t%.2f\n", ours, theirs, ours/theirs)
	return w.Flush()
}

func (f *fleet) superviseIdleApps(ctx context.Context) (supervisor, error) {
	if err := f.addHosts(ctx, "web", 1); err != nil {
		return supervisor{}, err
	}

	s := supervisor{"nekoq", f.dir, f.agents[0]}
	for app := range idleApps {
		if _, err := f.startRelease(ctx, fmt.Sprintf("idle%d", app), "web", api.AppSpec{Command: idleCommand("$$", s.pidFile(app))}); err != nil {
			return supervisor{}, err
		}
	}
	for app := range idleApps {
		if err := f.awaitRelease(ctx, fmt.Sprintf("idle%d", app), 1, nil); err != nil {
			return supervisor{}, err
		}
	}
	return s, nil
}

// startSupervisord runs the idle apps under supervisord, with its defaults but without a control socket.
func startSupervisord(dir string) (supervisor, error) {
	bin, err := findPeerProgram("supervisord")
	if err != nil {
		return supervisor{}, err
	}

	s := supervisor{name: "supervisord", dir: dir}
	config := fmt.Appendf(nil,
		"[supervisord]\nnodaemon=true\nlogfile=%[1]s/activity.log\npidfile=%[1]s/supervisord.pid\nchildlogdir=%[1]s\n", dir)
	for app := range idleApps {
		command := idleCommand("$$", s.pidFile(app))
		config = fmt.Appendf(config, "[program:idle%d]\ncommand=%s %s %q\n", app, command[0], command[1], command[2])
	}
	file := filepath.Join(dir, "supervisord.conf")
	if err := os.WriteFile(file, config, 0o600); err != nil {
		return supervisor{}, err
	}

	s.Process, err = process.Start(dir, s.name, nil, bin, "--configuration", file)
	return s, err
}

func (s supervisor) restartTime(ctx context.Context, app int) (time.Duration, error) {
	pid, err := s.awaitPID(ctx, app, 0)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return 0, err
	}
	_, err = s.awaitPID(ctx, app, pid)
	return time.Since(began), err
}

// awaitPID waits until an app has written a process ID other than old.
func (s supervisor) awaitPID(ctx context.Context, app, old int) (pid int, err error) {
	err = process.Until(ctx, 30*time.Second, func(context.Context) error {
		content, _ := os.ReadFile(s.pidFile(app))
		line, complete := strings.CutSuffix(string(content), "\n")
		if pid, _ = strconv.Atoi(line); !complete || pid <= 1 || pid == old {
			return errors.New("it has not started")
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("app %d of %s: %w\n%s", app, s.name, err, s.Logs())
	}
	return pid, nil
}
