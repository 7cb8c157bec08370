package process

import (
	"fmt"
	"os"
	"strconv"
	"time"
)

// SchedStat is what Linux's scheduler has counted for the threads of a process.
type SchedStat struct {
	CPU             time.Duration // exact, whereas Process.CPU counts ticks of 10 ms
	ContextSwitches int64
}

// Threads returns the IDs of the process's current threads.
func (p *Process) Threads() ([]int, error) {
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.cmd.Process.Pid))
	if err != nil {
		return nil, fmt.Errorf("threads of %s: %w", p.name, err)
	}

	ids := make([]int, len(entries))
	for i, entry := range entries {
		if ids[i], err = strconv.Atoi(entry.Name()); err != nil {
			return nil, fmt.Errorf("threads of %s: %w", p.name, err)
		}
	}
	return ids, nil
}

// SchedStat returns the sums over the process's current threads. That is the whole process for a Go program,
// which keeps its threads. It fails if the process has exited.
func (p *Process) SchedStat() (SchedStat, error) {
	threads, err := p.Threads()
	if err != nil {
		return SchedStat{}, err
	}

	var sum SchedStat
	for _, thread := range threads {
		path := fmt.Sprintf("/proc/%d/task/%d/schedstat", p.cmd.Process.Pid, thread)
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
