package disk

// Level says which writes to the replicated state a node rejects for lack of space. Each level includes those below it.
type Level uint8

// The levels. Nodes exchange their numbers, and a metric shows them.
const (
	LevelNormal Level = iota
	// LevelNoBacklogs rejects messages that would add to a backlog.
	LevelNoBacklogs
	// LevelNoMessages rejects all messages, and new queues and persistent sessions.
	LevelNoMessages
	// LevelNoWrites rejects all commands but the essential ones.
	LevelNoWrites
)

// Effect describes the level to an operator.
func (l Level) Effect() string {
	return [...]string{
		LevelNormal:     "all writes are accepted",
		LevelNoBacklogs: "publishes to queues that hold more than 1 MiB are refused",
		LevelNoMessages: "all publishes and new queues are refused",
		LevelNoWrites:   "publishes and other writes are refused, except those that free space",
	}[l]
}

// Alarm is a Level with its cause.
type Alarm struct {
	Level Level
	Node  string
	// FileLimit says that the cause is state.max_file_bytes, and not the disk.
	FileLimit bool
}
