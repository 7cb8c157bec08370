package mqtttable

import "math"

// Mode says what the server can do for a publisher whose message NekoQ's topic does not take. It selects the
// column of the table actions.
type Mode uint8

// The modes. The log stores their numbers.
const (
	// Strict is for QoS 1 and 2 in MQTT 5, whose acknowledgements can report a failure.
	Strict Mode = iota
	// Patient is for an imported message of QoS 2, which its client no longer has.
	Patient
	// BestEffort is for QoS 0 and for wills, for which no publisher waits.
	BestEffort
	// Final is for QoS 1 and 2 in MQTT 3.1.1, where the server can only acknowledge or close the connection.
	Final

	// unknownMode stands for all other numbers. No node sends one, but an applier must handle any payload.
	unknownMode
)

// The outcomes that a node gives to a publish that it does not submit. They are never stored.
const (
	Denied   Outcome = math.MaxUint8 - 1 // it has failed a check of the node, such as that of its permission
	DiskFull Outcome = math.MaxUint8     // the disk has no room for it
)

// Action is what is done with a publish that has a certain Outcome. Only with Accept, SkipTopic and SkipRetain
// does anybody get the message.
type Action uint8

// The actions.
const (
	// Accept acknowledges the message.
	Accept Action = iota
	// SkipTopic publishes the message without NekoQ's topic: subscribers get it, and it can be retained.
	SkipTopic
	// SkipRetain publishes the message without retaining it.
	SkipRetain
	// Refuse tells the publisher the reason or, where MQTT cannot, counts the message as dropped.
	Refuse
	// Repeat submits the publish again after a pause.
	Repeat
	// AwaitRoom is like Repeat, but ends with the connection.
	AwaitRoom
	// CloseRejected closes the connection without an acknowledgement, after a few repeats.
	CloseRejected
	// CloseTakenOver closes the connection at once, without an acknowledgement.
	CloseTakenOver
)

type actionByMode [unknownMode + 1]Action

// actions decides what becomes of a publish: in the node before it is submitted, in the applier, and in the node
// when it has the result. Since the applier reads it, a change of its rows needs a new cluster version.
var actions = [...]actionByMode{
	OK:       always(Accept),
	Existed:  always(Accept), // a duplicate is acknowledged again [MQTT-4.3.3-10]
	Unstored: always(Accept), // the applier has done SkipTopic
	Stale:    always(CloseTakenOver),
	Later:    always(Repeat),
	Denied:   always(Refuse),
	Full:     {Strict: Refuse, Final: AwaitRoom, Patient: AwaitRoom, BestEffort: SkipTopic, unknownMode: Refuse},
	DiskFull: {Strict: Refuse, Final: AwaitRoom, Patient: AwaitRoom, BestEffort: Refuse, unknownMode: Refuse},
	Rejected: {Strict: Refuse, Final: CloseRejected, Patient: SkipTopic, BestEffort: SkipTopic, unknownMode: SkipTopic},

	RetainedFull: {Strict: Refuse, Final: AwaitRoom, Patient: AwaitRoom, BestEffort: SkipRetain, unknownMode: Refuse},
	Unretained:   always(Accept), // the applier has done SkipRetain
	Outdated:     always(Refuse),
}

func always(a Action) (row actionByMode) {
	for mode := range row {
		row[mode] = a
	}
	return row
}

// ActionFor returns what is done with a publish of this mode that has the outcome.
func (m Mode) ActionFor(o Outcome) Action { return actions[o][min(m, unknownMode)] }

// repeats reports whether the node submits the publish again.
func (a Action) repeats() bool { return a == Repeat || a == AwaitRoom || a == CloseRejected }
