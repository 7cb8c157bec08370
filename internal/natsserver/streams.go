package natsserver

import (
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// JetStream's API lists the streams only while its meta group has a leader, and a stream gets a message only
// together with all subscribers of its subject. This file works around both.

//go:linkname serverJetStream github.com/nats-io/nats-server/v2/server.(*Server).getJetStream
func serverJetStream(srv *server.Server) unsafe.Pointer

//go:linkname accountStreams github.com/nats-io/nats-server/v2/server.(*Account).filteredStreams
func accountStreams(account *server.Account, filter string) []unsafe.Pointer

//go:linkname streamConfig github.com/nats-io/nats-server/v2/server.(*stream).config
func streamConfig(stream unsafe.Pointer) server.StreamConfig

//go:linkname streamEnqueue github.com/nats-io/nats-server/v2/server.(*stream).queueInbound
func streamEnqueue(stream, queue unsafe.Pointer, subject, reply string, header, data []byte, source, trace unsafe.Pointer)

var (
	jetStreamType = structAt(reflect.TypeFor[server.Account](), "js", "js")
	streamType    = structAt(reflect.TypeFor[server.Account](), "js", "streams")
)

// structAt follows fields, and the pointers and maps in them, to the type of a struct. It returns nil if a field is missing.
func structAt(t reflect.Type, path ...string) reflect.Type {
	for _, name := range path {
		field, found := t.FieldByName(name)
		if !found {
			return nil
		}

		t = field.Type
		for t.Kind() == reflect.Pointer || t.Kind() == reflect.Map {
			t = t.Elem()
		}
	}
	return t
}

// hasStreamFields reports whether the server has the fields that this file uses.
func hasStreamFields() bool {
	if jetStreamType == nil || streamType == nil {
		return false
	}

	js := reflect.New(jetStreamType).Interface()
	stream := reflect.New(streamType).Interface()
	hasLocks := privateField[sync.RWMutex](js, "mu") != nil && privateField[sync.RWMutex](stream, "mu") != nil
	hasInput := privateField[bool](stream, "active") != nil && structAt(streamType, "msgs") != nil
	return hasLocks && hasInput && structAt(jetStreamType, "cluster", "streams", "Config") == reflect.TypeFor[server.StreamConfig]()
}

// StreamConfigs returns the configurations of the clients' streams on all nodes, as far as this server knows them.
// It includes the streams that have no leader. A server without JetStream knows none.
func StreamConfigs(srv *server.Server) (configs []server.StreamConfig) {
	if srv.JetStreamIsClustered() {
		return assignedConfigs(srv)
	}

	for _, stream := range accountStreams(srv.GlobalAccount(), "" /* filter */) {
		configs = append(configs, streamConfig(stream))
	}
	return configs
}

// assignedConfigs reads the server's copy of the meta group's state.
func assignedConfigs(srv *server.Server) (configs []server.StreamConfig) {
	js := reflect.NewAt(jetStreamType, serverJetStream(srv))
	if js.IsNil() {
		return nil
	}
	mu := privateField[sync.RWMutex](js.Interface(), "mu")
	mu.RLock()
	defer mu.RUnlock()

	cluster := js.Elem().FieldByName("cluster")
	if cluster.IsNil() {
		return nil
	}
	assignments := cluster.Elem().FieldByName("streams").MapIndex(reflect.ValueOf(server.DEFAULT_GLOBAL_ACCOUNT))
	if !assignments.IsValid() {
		return nil
	}

	for _, assignment := range assignments.Seq2() {
		if config := (*server.StreamConfig)(assignment.Elem().FieldByName("Config").UnsafePointer()); config != nil {
			configs = append(configs, *config)
		}
	}
	return configs
}

// PublishToStream gives a message to the stream that captures its subject, and to no other subscriber. The stream
// responds on reply, as it does to any publish. Nothing happens unless this server leads that stream.
func PublishToStream(srv *server.Server, subject, reply string, header, data []byte) {
	for _, pointer := range accountStreams(srv.GlobalAccount(), subject) {
		stream := reflect.NewAt(streamType, pointer)
		mu := privateField[sync.RWMutex](stream.Interface(), "mu")

		mu.RLock()
		isSubscribed := *privateField[bool](stream.Interface(), "active")
		queue := stream.Elem().FieldByName("msgs").UnsafePointer()
		mu.RUnlock()

		if isSubscribed { // the server changes headers in place
			streamEnqueue(pointer, queue, subject, reply, slices.Clone(header), data, nil /* source */, nil /* trace */)
		}
	}
}
