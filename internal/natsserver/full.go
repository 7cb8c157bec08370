package natsserver

import (
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// fullAccountBytes is more than all streams together can reserve.
const fullAccountBytes = 1 << 50

// SetAccountFull makes the streams that this server leads reject or accept publishes to file storage. A reload
// of the server undoes it. It must not be called concurrently, and fails while JetStream is disabled.
//
// The account's storage limit is the only one that leaves replication alone. But a low limit also rejects every
// update of a stream as soon as any stream has a max_bytes, even the update that would free the space. Updates are
// checked against reservations and publishes against usage, so the limit is high, and the usage is raised above it.
func SetAccountFull(srv *server.Server, full bool) error {
	account := srv.GlobalAccount()
	usage, err := storageUsage(account)
	if err != nil {
		return err
	}

	if usage != nil {
		switch isRaised := usage.Load() > fullAccountBytes/2; {
		case full && !isRaised:
			usage.Add(fullAccountBytes)
		case !full && isRaised:
			usage.Add(-fullAccountBytes)
		}
	}

	if !full {
		return account.UpdateJetStreamLimits(nil)
	}
	return account.UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": {
		MaxStore:  fullAccountBytes,
		MaxMemory: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1,
	}})
}

// storageUsage returns the counter that the server compares with an account's storage limit. It is nil until
// the account has stored something, and while JetStream is disabled. The server only ever adds to the counter,
// and never shares it with other servers.
func storageUsage(account *server.Account) (*atomic.Int64, error) {
	mu := privateField[sync.RWMutex](account, "mu")
	field := reflect.ValueOf(account).Elem().FieldByName("js")
	if mu == nil || field.Kind() != reflect.Pointer {
		return nil, errServerVersion
	}
	mu.RLock()
	js := pointerIn(field)
	mu.RUnlock()
	if js == nil {
		return nil, nil
	}

	usageMu := privateField[sync.RWMutex](js, "usageMu")
	tiers := reflect.ValueOf(js).Elem().FieldByName("usage")
	if usageMu == nil || tiers.Kind() != reflect.Map {
		return nil, errServerVersion
	}
	usageMu.RLock()
	tier := pointerIn(tiers.MapIndex(reflect.ValueOf("")))
	usageMu.RUnlock()
	if tier == nil {
		return nil, nil
	}

	usage := privateField[atomic.Int64](tier, "total", "store")
	if usage == nil {
		return nil, errServerVersion
	}
	return usage, nil
}

// pointerIn returns the pointer that a private value holds, or nil if there is none.
func pointerIn(v reflect.Value) any {
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return nil
	}
	return reflect.NewAt(v.Type().Elem(), v.UnsafePointer()).Interface()
}
