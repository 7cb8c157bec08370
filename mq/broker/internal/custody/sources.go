package custody

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
)

// originsFirst puts each stream after those that it reads. An origin may remove what was read from it, so in
// the other order, a message in transit would be in neither snapshot.
func originsFirst(infos []*jetstream.StreamInfo) (sorted []*jetstream.StreamInfo) {
	waiting := map[string]*jetstream.StreamInfo{}
	for _, info := range infos {
		waiting[info.Config.Name] = info
	}

	var add func(name string)
	add = func(name string) {
		info := waiting[name]
		if info == nil {
			return
		}
		delete(waiting, name)
		for _, origin := range append(info.Config.Sources, info.Config.Mirror) {
			if origin != nil {
				add(origin.Name)
			}
		}
		sorted = append(sorted, info)
	}

	for _, info := range infos {
		add(info.Config.Name)
	}
	return sorted
}

// postpone moves the first of the sorted streams to the end, together with those that read it. They must not
// pass it: a stream that has seen an abandoned copy of its origin reads the next one from the start.
func postpone(infos []*jetstream.StreamInfo) []*jetstream.StreamInfo {
	var now, later []*jetstream.StreamInfo
	postponed := map[string]bool{}
	isPostponed := func(origin *jetstream.StreamSource) bool { return origin != nil && postponed[origin.Name] }

	for i, info := range infos {
		if i == 0 || isPostponed(info.Config.Mirror) || slices.ContainsFunc(info.Config.Sources, isPostponed) {
			postponed[info.Config.Name] = true
			later = append(later, info)
		} else {
			now = append(now, info)
		}
	}
	return append(now, later...)
}

// positionsOf returns nil for a stream without sources.
func positionsOf(ctx context.Context, conn *nats.Conn, info *jetstream.StreamInfo) (*natsserver.Positions, error) {
	if len(info.Config.Sources) == 0 {
		return nil, nil
	}
	return natsserver.Over(conn).Positions(ctx, info.Config.Name)
}

// StorePositions gives this replica of a staged copy the positions that it loads when it gets its sources.
func StorePositions(srv *server.Server, config *server.StreamConfig) error {
	var positions natsserver.Positions
	hasPositions := len(config.Sources) == 0 && json.Unmarshal([]byte(config.Metadata[natsserver.PositionsKey]), &positions) == nil
	if !hasPositions {
		return nil
	}
	stream := &server.JSApiStreamRestoreRequest{Config: *config, State: server.StreamState{LastSeq: positions.AsOf}}
	return positions.Store(filepath.Dir(srv.StoreDir()), stream, nil)
}
