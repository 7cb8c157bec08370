package replicas

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
)

// Server is a running NATS server with the connections to it.
type Server struct {
	*server.Server
	JetStream jetstream.JetStream  // in the clients' account
	API       natsserver.Requester // likewise
	System    *nats.Conn
	// AskAll returns the responses of all connected servers to a request in the system account, or none if
	// this server is the only one.
	AskAll func(subject string, request []byte, timeout time.Duration) ([][]byte, error)
	// Moving says that a node is moving its streams into the cluster, so some are missing.
	Moving bool
}

// HasLeader reports whether this server knows the leader of JetStream's cluster.
func (s *Server) HasLeader() bool {
	info, err := s.Jsz(nil)
	return err == nil && info.Meta != nil && info.Meta.Leader != ""
}

// requestTimeout limits each request to the other servers.
const requestTimeout = 2 * time.Second

// survey is what the servers report about their streams. It comes from the monitoring API, which, unlike
// JetStream's own list, also responds for streams without a leader.
type survey struct {
	responded map[string]bool         // by server name
	copies    map[string][]streamCopy // by stream
	clocks    map[string]time.Time    // each server's clock at its response
	meta      *server.MetaClusterInfo // JetStream's group of all servers, as this one sees it; nil if standalone
	// names has all streams that JetStream knows, also those whose servers are down. It is nil if JetStream
	// has no leader or was not asked.
	names     map[string]bool
	moving    bool
	restoring bool // the restore of some stream is running, or has failed
}

type streamCopy struct {
	server string
	*server.StreamDetail
}

func (c streamCopy) isLeader() bool { return c.Cluster.Leader == c.server }

var surveyOptions = server.JSzOptions{Account: server.DEFAULT_GLOBAL_ACCOUNT, Streams: true, Config: true, RaftGroups: true}

// takeSurvey asks all servers. Those that do not respond in time count as down. srv may be nil.
func takeSurvey(srv *Server) *survey {
	s := &survey{responded: map[string]bool{}, copies: map[string][]streamCopy{}, clocks: map[string]time.Time{}}
	if srv == nil {
		return s
	}
	s.moving = srv.Moving

	options := surveyOptions
	if local, err := srv.Jsz(&options); err == nil {
		s.meta = local.Meta
		s.add(srv.Name(), local)
	}
	if srv.NumRemotes() == 0 {
		return s
	}

	request, _ := json.Marshal(&surveyOptions) // strings and booleans always encode
	responses, _ := srv.AskAll("$SYS.REQ.SERVER.PING.JSZ", request, requestTimeout)
	for _, data := range responses {
		var resp server.ServerAPIJszResponse
		if json.Unmarshal(data, &resp) == nil && resp.Server != nil && resp.Data != nil {
			s.add(resp.Server.Name, resp.Data)
			if meta := resp.Data.Meta; meta != nil && !srv.JetStreamEnabled() && (s.meta == nil || meta.Leader == resp.Server.Name) {
				s.meta = meta // a read replica has no view of its own
			}
		}
	}
	return s
}

func (s *survey) add(name string, report *server.JSInfo) {
	if s.responded[name] || report.Disabled {
		return
	}
	s.responded[name] = true
	s.clocks[name] = report.Now

	for _, account := range report.AccountDetails {
		for i := range account.Streams {
			stream := &account.Streams[i]
			if report.Meta != nil && stream.RaftGroup == "" {
				s.restoring = true // a partial copy counts for nothing
			} else {
				s.copies[stream.Name] = append(s.copies[stream.Name], streamCopy{name, stream})
			}
		}
	}
}

// lacks reports whether JetStream is known not to have a stream.
func (s *survey) lacks(name string) bool { return s.names != nil && !s.names[name] && !s.moving }

// peers returns the other servers of JetStream's cluster, and size their number including this one.
func (s *survey) peers() []*server.PeerInfo {
	if s.meta == nil {
		return nil
	}
	return s.meta.Replicas
}

func (s *survey) size() int {
	if s.meta == nil {
		return 1
	}
	return s.meta.Size
}

func (s *survey) hasSilentPeer() bool {
	return slices.ContainsFunc(s.peers(), func(p *server.PeerInfo) bool { return !s.responded[p.Name] })
}

// canList reports whether the server that knows all streams is there: the meta group's leader, or a standalone srv.
func (s *survey) canList(srv *Server) bool {
	if s.meta == nil {
		return s.responded[srv.Name()]
	}
	return s.meta.Leader != ""
}

// listNames sets s.names. It is called only when needed, since clients see an advisory for each API call.
func (s *survey) listNames(ctx context.Context, srv *Server) {
	if srv == nil || !s.canList(srv) {
		return
	}
	names := slices.Collect(maps.Keys(s.copies))
	if s.meta != nil {
		var err error
		if names, err = Names(ctx, srv.JetStream, requestTimeout); err != nil {
			return
		}
	}

	s.names = map[string]bool{}
	for _, name := range names {
		s.names[name] = true
	}
}

// Names lists all streams. JetStream does not respond during an election.
func Names(ctx context.Context, js jetstream.JetStream, timeout time.Duration) (names []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	list := js.StreamNames(ctx)
	for name := range list.Name() {
		names = append(names, name)
	}
	return names, list.Err()
}
