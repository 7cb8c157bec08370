package process

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// SchedStat is what Linux's scheduler has counted for the threads of a process.
type SchedStat struct {
	CPU             time.Duration // exact, whereas Process.CPU counts ticks of 10 ms
	ContextSwitches int64
}

// SchedStat returns the sums over the process's current threads. That is the whole process for a Go program,
// which keeps its threads. It fails if the process has exited.
func (p *Process) SchedStat() (SchedStat, error) {
	tasks := fmt.Sprintf("/proc/%d/task", p.cmd.Process.Pid)
	threads, err := os.ReadDir(tasks)
	if err != nil {
		return SchedStat{}, fmt.Errorf("threads of %s: %w", p.name, err)
	}

	var sum SchedStat
	for _, thread := range threads {
		path := filepath.Join(tasks, thread.Name(), "schedstat")
		line, err := os.ReadFile(path)
		if err != nil {
			return SchedStat{}, fmt.Errorf("threads of %s: %w", p.name, err)
		}

		var running, waiting, timeSlices int64
		if _, err := fmt.Sscan(string(line), &running, &waiting, &timeSlices); err != nil {
			return SchedStat{}, fmt.Errorf("%s: %w", path, err)
		}
		sum.CPU += time.Duration(running)
		sum.ContextSwitches += timeSlices
	}
	return sum, nil
}
