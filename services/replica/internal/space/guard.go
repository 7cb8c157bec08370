// Package space decides which commands a replica accepts as its disk fills: backlogs stop first, then all
// messages, then other writes. The design of services/replica explains the levels.
package space

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/services/command"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/services/state"
)

const (
	// measureBytes is how much may be written between two measurements, however fast it arrives.
	measureBytes = 1 << 20
	// largeBytes is the size from which Reserve counts a command before it is written.
	largeBytes = 256 << 10
	// workingBytes of the state file's free pages do not count as room, because every commit needs some.
	workingBytes = 1 << 20
)

// Options configure a Guard.
type Options struct {
	Node    string
	Machine *state.Machine
	Logger  *slog.Logger

	Dir     string // the data directory
	Reserve int64  // with 0, only state.max_file_bytes raises the level

	LogDir       string // "" without a log
	SegmentBytes int64  // the step by which the log grows

	Free       func(dir string) (int64, error)
	Expendable func() int64 // the bytes in Dir that are deleted when space runs short
	Queued     func() int64 // the bytes of accepted commands that wait to be written
	OnChange   func()       // called when this node's alarm changes; it may be nil, and must not block
}

// Guard tracks the level of one node, and the levels that other nodes report. It is safe for concurrent use.
type Guard struct {
	opts        Options
	separateLog bool // the log has a file system of its own

	worst      atomic.Pointer[disk.Alarm] // of all nodes; nil at LevelNormal
	unmeasured atomic.Int64               // bytes written since the last measurement

	mu         sync.Mutex
	layout     layout
	expendable int64
	reserved   int64 // bytes of the large commands that are on their way
	own        disk.Alarm
	logged     disk.Level
	reports    map[string]report // by node
}

// report is the alarm of another node.
type report struct {
	disk.Alarm
	expires time.Time
}

// New returns a guard that accepts everything until its first measurement.
func New(o Options) *Guard {
	return &Guard{
		opts: o, separateLog: o.LogDir != "" && disk.OnDifferentFileSystems(o.Dir, o.LogDir),
		layout: layout{reserve: o.Reserve, segment: o.SegmentBytes}, own: disk.Alarm{Node: o.Node}, reports: map[string]report{},
	}
}

// Reserve returns storage_full if cmd must not be written. The caller calls release when the command has ended,
// also after an error.
//
// A large command is judged by the level that it would cause, together with the others that are on their way.
// Otherwise a few of them could pass one level at the same moment, and take the room of the next.
func (g *Guard) Reserve(cmd *command.Command) (release func(), err error) {
	size := int64(len(cmd.Payload))
	if err := g.admit(cmd, g.worst.Load(), disk.LevelNoWrites); err != nil || size < largeBytes {
		return func() {}, err
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if expected, err := g.alarmAfter(g.reserved + size); err == nil && expected.Level != disk.LevelNormal {
		if err := g.admit(cmd, &expected, disk.LevelNoMessages); err != nil {
			return func() {}, err
		}
	}

	g.reserved += size
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.reserved -= size
	}, nil
}

// AdmitMessages returns storage_full if cmd stores messages that must not be written. It is for a follower, which
// leaves other commands to its leader.
func (g *Guard) AdmitMessages(cmd *command.Command) error {
	return g.admit(cmd, g.worst.Load(), disk.LevelNoMessages)
}

// rejectedFrom holds the lowest level that rejects each class.
var rejectedFrom = [...]disk.Level{
	state.ClassBacklog:   disk.LevelNoBacklogs,
	state.ClassMessages:  disk.LevelNoMessages,
	state.ClassOrdinary:  disk.LevelNoWrites,
	state.ClassEssential: disk.LevelNoWrites + 1,
}

func (g *Guard) admit(cmd *command.Command, alarm *disk.Alarm, maxLevel disk.Level) error {
	if alarm == nil {
		return nil
	}

	use := g.opts.Machine.SpaceUse(cmd)
	if min(alarm.Level, maxLevel) < rejectedFrom[use.Class] {
		return nil
	}
	if use.Class == state.ClassOrdinary {
		return g.fullError(alarm)
	}

	if alarm.FileLimit {
		return errs.New(errs.StorageFull, "the state file of node %s is near state.max_file_bytes, so %s; %s, or raise that limit",
			alarm.Node, use.Refusal, freeSpace)
	}
	return errs.New(errs.StorageFull, "the disk of node %s is nearly full, so %s; %s, or free disk space (cluster.disk_reserve_bytes)",
		alarm.Node, use.Refusal, freeSpace)
}

const freeSpace = "consume or purge what takes the most space (`nekoq cluster disk`)"

// CheckWritable returns storage_full if this node rejects ordinary writes.
func (g *Guard) CheckWritable() error {
	if alarm := g.worst.Load(); alarm != nil && alarm.Level == disk.LevelNoWrites {
		return g.fullError(alarm)
	}
	return nil
}

func (g *Guard) fullError(alarm *disk.Alarm) error {
	const effect = "reads and deletions continue, and other writes resume when space is freed"
	path := g.opts.Machine.FileUsage().Path
	if alarm.FileLimit {
		return errs.New(errs.StorageFull, "the state file %s is at its limit (state.max_file_bytes); %s", path, effect)
	}
	return errs.New(errs.StorageFull, "the disk of the state file %s is full (cluster.disk_reserve_bytes); %s", path, effect)
}

// Alarm returns this node's own alarm.
func (g *Guard) Alarm() disk.Alarm {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.own
}

// Report records the alarm of another node for the time ttl. It stops only messages: other writes must go on
// when a minority of the nodes has no space.
func (g *Guard) Report(alarm disk.Alarm, ttl time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()

	alarm.Level = min(alarm.Level, disk.LevelNoMessages)
	g.reports[alarm.Node] = report{alarm, time.Now().Add(ttl)}
	g.publish()
}

// Measure updates the level. The caller repeats it, because other programs write to the disk too.
func (g *Guard) Measure() {
	var total, expendable int64
	if g.opts.Reserve > 0 {
		_, total, _ = disk.Space(g.opts.Dir) // after an error, there is no margin above the reserve
		expendable = g.opts.Expendable()
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.layout.total = total
	g.expendable = expendable
	g.update()
	g.logChange()
}

// Wrote updates the level if it is raised, or if much has been written since the last measurement.
func (g *Guard) Wrote(bytes int) {
	if g.unmeasured.Add(int64(bytes)) < measureBytes && g.worst.Load() == nil {
		return
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.update()
}

// Applied is Wrote for the work of the entry that was just applied, since a small command can store much. Only
// the applying goroutine may call it.
func (g *Guard) Applied() {
	var work int64
	for _, bytes := range g.opts.Machine.LastWork() {
		work += bytes
	}
	g.Wrote(int(work))
}

// update leaves the level as it is if the free space cannot be read. The caller holds mu.
func (g *Guard) update() {
	g.unmeasured.Store(0)
	alarm, err := g.alarmAfter(g.opts.Queued())
	changed := err == nil && alarm != g.own
	if changed {
		g.own = alarm
	}

	g.publish()
	if changed && g.opts.OnChange != nil {
		g.opts.OnChange()
	}
}

// alarmAfter returns this node's alarm once commands of the given size are written. The caller holds mu.
func (g *Guard) alarmAfter(queued int64) (disk.Alarm, error) {
	alarm := disk.Alarm{Node: g.opts.Node}
	file := g.opts.Machine.FileUsage()
	unwritten := queued + file.Unflushed

	if g.opts.Reserve > 0 {
		// The blocks include those of a commit in progress, which offsets its unflushed bytes.
		freePages := max(disk.Allocated(file.Path)-file.InUse-workingBytes, 0)
		free, err := g.freeBytes()
		if err != nil {
			return alarm, err
		}

		used := usage{free: free, freePages: freePages, unwritten: unwritten}
		if g.opts.LogDir != "" {
			used.unwritten += queued // the log gets a copy too
		}
		alarm.Level = g.layout.levelOf(used)
	}

	if file.Capacity > 0 {
		if level := fileThresholds(file.Capacity).levelAt(file.Capacity - file.InUse - unwritten); level > alarm.Level {
			alarm.Level = level
			alarm.FileLimit = true
		}
	}
	return alarm, nil
}

// freeBytes returns the free space of the data directory, or that of the log if it is less.
func (g *Guard) freeBytes() (int64, error) {
	free, err := g.opts.Free(g.opts.Dir)
	free += g.expendable
	if err != nil || !g.separateLog {
		return free, err
	}

	logFree, err := g.opts.Free(g.opts.LogDir)
	return min(free, logFree), err
}

// publish drops the expired reports, and stores the worst alarm. The caller holds mu.
func (g *Guard) publish() {
	worst := g.own
	for node, r := range g.reports {
		switch {
		case time.Now().After(r.expires):
			delete(g.reports, node)
		case r.Level > worst.Level:
			worst = r.Alarm
		}
	}

	if worst.Level == disk.LevelNormal {
		g.worst.Store(nil)
	} else {
		g.worst.Store(new(worst))
	}
}

// logChange logs this node's level if it differs from the last one logged. The caller holds mu.
func (g *Guard) logChange() {
	level := g.own.Level
	if level == g.logged {
		return
	}
	g.logged = level

	limit := "cluster.disk_reserve_bytes"
	if g.own.FileLimit {
		limit = "state.max_file_bytes"
	}
	switch level {
	case disk.LevelNormal:
		g.opts.Logger.Info("disk space is available again: writes resume", "dir", g.opts.Dir)
	case disk.LevelNoWrites:
		g.opts.Logger.Error("disk almost full: "+level.Effect(), "dir", g.opts.Dir, "limit", limit)
	default:
		g.opts.Logger.Warn("disk space is short: "+level.Effect(), "dir", g.opts.Dir, "limit", limit)
	}
}
