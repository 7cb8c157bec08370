package tasks

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"nekoq/hosts/agent/internal/policy"
	"nekoq/hosts/api"
	"nekoq/internal/proctree"
)

const searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// Exit statuses that shells give to a program that did not start or was killed.
const (
	statusNotExecutable = 126
	statusNotFound      = 127
	statusSignalBase    = 128
)

// execute runs a command in a session of its own. It returns when the program exits, and leaves alone
// what the program has started. If ctx ends first, it kills all of these processes.
func execute(ctx context.Context, command *policy.Command, task *api.Task, started func(proctree.Identity)) *api.ResultReport {
	cmd := exec.CommandContext(ctx, command.Run[0], slices.Concat(command.Run[1:], task.Args)...)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=" + searchPath, "LANG=C.UTF-8", "NEKOQ_COMMAND_ID=" + strconv.FormatUint(task.ID, 10)}
	cmd.SysProcAttr = processAttributes()
	if err := runAs(cmd, command.User); err != nil {
		return notStarted(err)
	}

	output, err := run(cmd, started)
	if cmd.ProcessState == nil {
		if ctx.Err() != nil {
			return cutShort(ctx)
		}
		return notStarted(err)
	}

	result := &api.ResultReport{Outcome: api.OK}
	status := cmd.ProcessState.ExitCode()
	switch wait := cmd.ProcessState.Sys().(syscall.WaitStatus); {
	case wait.Signaled() && ctx.Err() != nil:
		result, status = cutShort(ctx), statusSignalBase+int(wait.Signal())
	case wait.Signaled():
		result, status = outcome(api.Failed, "", "%v", cmd.ProcessState), statusSignalBase+int(wait.Signal())
	case status != 0:
		result = outcome(api.Failed, "", "exit status %d", status)
	}
	result.ExitStatus, result.Output = &status, output
	return result
}

func run(cmd *exec.Cmd, started func(proctree.Identity)) (api.Output, error) {
	// The parent-death signal is tied to the thread that starts the process.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	stdout, err := newCapture()
	if err != nil {
		return api.Output{}, err
	}
	stderr, err := newCapture()
	if err != nil {
		stdout.finish()
		return api.Output{}, err
	}

	cmd.Stdout, cmd.Stderr = stdout.writer, stderr.writer
	tree, err := proctree.Start(cmd, "command-"+rand.Text())
	if err == nil {
		started(tree.Identity())
		err = cmd.Wait()
		tree.Release()
	}

	out, outTruncated := stdout.finish()
	errOut, errTruncated := stderr.finish()
	return api.Output{Stdout: out, Stderr: errOut, Truncated: outTruncated || errTruncated}, err
}

func notStarted(err error) *api.ResultReport {
	result := outcome(api.Failed, api.CodeNotStarted, "the program did not start: %v", err)
	result.ExitStatus = new(statusNotExecutable)
	if errors.Is(err, fs.ErrNotExist) {
		result.ExitStatus = new(statusNotFound)
	}
	return result
}

// runAs gives a command the identity and the environment of a user. An empty name is the agent's user.
func runAs(cmd *exec.Cmd, name string) error {
	account, err := user.Current()
	if name != "" {
		account, err = user.Lookup(name)
	}
	switch {
	case err != nil && name == "":
		return nil // a user without an account, as in some containers
	case err != nil:
		return err
	}
	cmd.Env = append(cmd.Env, "HOME="+account.HomeDir, "USER="+account.Username, "LOGNAME="+account.Username)

	if account.Uid == strconv.Itoa(os.Geteuid()) {
		return nil
	}
	if os.Geteuid() != 0 {
		return fmt.Errorf("only an agent that runs as root can switch to the user %q", name)
	}

	groups, err := account.GroupIds()
	if err != nil {
		return err
	}
	var ids []uint32
	for _, text := range append([]string{account.Uid, account.Gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return err
		}
		ids = append(ids, uint32(id))
	}
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}
	return nil
}
