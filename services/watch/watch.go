// Package watch distributes the changes of the state machine as events, identified by topic, key and store revision.
//
// The apply loop appends events to the bounded queue of a Hub and returns immediately. A dispatcher fans
// them out to subscribers through an index of exact keys and key ranges. When a subscriber's buffer
// overflows, it gets ErrLagged and catches up from its service's history. A slow reader therefore never
// delays the writer or other readers.
//
// Publish and Reset must be called by one goroutine, and each Subscription must be read by one goroutine.
// Everything else is safe for concurrent use.
package watch

import "context"

// Topic is one stream of events, usually a service's table.
type Topic uint16

// Topics of the core services. Other services declare their topic next to their tables, using the number
// of their first table. Topics are never stored.
const (
	TopicKV     Topic = 1 // warehouse keys
	TopicLease  Topic = 2
	TopicNumgen Topic = 3
	TopicConfig Topic = 6
)

// Event is one change. It is immutable once published.
type Event struct {
	Topic    Topic
	Revision uint64 // store revision of the command; several events may share it
	Key      []byte
	Data     any // the service's own immutable value
}

// Gap, as the Data of an event, says that its topic has changed in a way that the events do not describe.
// Instead of the batch, all subscriptions to the topic get ErrLagged.
type Gap struct{}

// Filter selects events of one topic by key: Start <= key < End. An empty End matches only Start, and End
// = {0} matches every key from Start on. If both are empty, all keys match.
type Filter struct {
	Topic      Topic
	Start, End []byte
}

// Publisher is the writer's side. Publish is called by one goroutine, in
// revision order, after the batch is visible to readers.
type Publisher interface {
	Publish(batch []Event)
	// Reached records that all events up to the store revision have been published. It is needed because
	// the last commands may have had no events.
	Reached(revision uint64)
	// Reset ends every subscription with ErrReset. It is called when a snapshot has replaced the state,
	// after which readers must resume from history.
	Reset()
}

// Source is the readers' side.
type Source interface {
	// Subscribe delivers every event that matches f and is published after it returns. buffer is the
	// maximum number of events buffered for a slow reader, or 0 for the default.
	Subscribe(f Filter, buffer int) Subscription
	// SubscribeNotify is Subscribe for a reader of many subscriptions, which uses Poll instead of Next.
	// notify is called when Poll may have events or an error. It must not block or call the hub.
	SubscribeNotify(f Filter, buffer int, notify func()) Subscription
	// Dispatched returns the store revision up to which every event has reached the subscriptions'
	// buffers. A view may briefly be ahead of it.
	Dispatched() uint64
}

// Subscription is a stream of events. It must be read by one goroutine.
type Subscription interface {
	// Next blocks for at least one event. It fails with ErrLagged, ErrReset,
	// ErrClosed or the context's error; after the first three the subscription
	// is finished.
	Next(ctx context.Context) ([]Event, error)
	// Poll is like Next, but returns nil instead of blocking.
	Poll() ([]Event, error)
	Close()
}
