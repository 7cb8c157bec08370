package space

import "nekoq/services/disk"

const (
	// maxLocalReserve is what LocalSwitch keeps from ordinary writes, because a deletion copies pages too.
	maxLocalReserve = 8 << 20
	// maxFileReserve bounds the part of state.max_file_bytes that is kept for essential commands.
	maxFileReserve = 64 << 20
)

// thresholds hold the room below which each level begins.
type thresholds struct{ backlogs, messages, writes int64 }

func (t thresholds) levelAt(room int64) disk.Level {
	switch {
	case room < t.writes:
		return disk.LevelNoWrites
	case room < t.messages:
		return disk.LevelNoMessages
	case room < t.backlogs:
		return disk.LevelNoBacklogs
	}
	return disk.LevelNormal
}

// usage is one measurement, in bytes.
type usage struct {
	free      int64 // on the disk
	freePages int64 // of the state file, which the state can use again but the log cannot
	unwritten int64 // accepted commands and changes that the state file does not have yet
}

// layout holds the sizes that determine the thresholds of a disk.
type layout struct {
	total   int64
	reserve int64
	segment int64 // the step by which the log grows; 0 without a log
}

// thresholds leave the log room to grow by a segment between two levels. On a small disk, the margin above the
// reserve shrinks to a third of the space that is there, so that messages still fit.
func (l layout) thresholds() thresholds {
	headroom := disk.Headroom(l.reserve)
	margin := min(headroom+2*l.segment, max(l.total-l.reserve, 0)/3)

	t := thresholds{
		backlogs: l.reserve + margin,
		messages: l.reserve + min(headroom/4+max(l.segment, headroom/4), margin/2),
		writes:   l.reserve,
	}
	if l.segment == 0 {
		t.writes = min(l.reserve/4, maxLocalReserve)
	}
	return t
}

// levelOf returns the level of a disk.
func (l layout) levelOf(u usage) disk.Level {
	t := l.thresholds()
	room := u.free + u.freePages

	// Unwritten bytes are an estimate, and stop only messages.
	level := max(t.levelAt(room), min(t.levelAt(room-u.unwritten), disk.LevelNoMessages))
	if l.segment == 0 {
		return level
	}

	// Half of the reserve is for the log alone. Here too, messages stop before other writes.
	forLog := thresholds{writes: l.reserve / 2, messages: l.reserve/2 + (t.messages-l.reserve)/3}
	return max(level, forLog.levelAt(u.free))
}

// fileThresholds returns the thresholds for a state file with a size limit. A commit that reaches that limit
// fails whatever it contains, so the last part is kept for deletions.
func fileThresholds(capacity int64) thresholds {
	reserve := min(capacity/8, maxFileReserve)
	return thresholds{backlogs: 2 * reserve, messages: reserve * 3 / 2, writes: reserve}
}
