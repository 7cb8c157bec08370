package nats

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
)

// maxConfigBytes leaves room for the rest of a copyRecord in a tracked object.
const maxConfigBytes = 60 << 10

// move is a stream of the source, with the configuration and consumers that it is to have in NekoQ.
type move struct {
	*stream
	frozen  bool        // the original receives no messages
	mayFire bool        // the verification disregards its schedules
	record  *copyRecord // nil before the first copy
}

// isCopied reports whether the stream is unchanged since it was copied.
func (m move) isCopied() bool {
	return m.record != nil && m.record.Original == m.fingerprint() && m.record.Created.Equal(m.Created)
}

func (s *source) openAndPlan(ctx context.Context, run *migrate.Run) (*target, []move, error) {
	t, err := openTarget(ctx, run)
	if err != nil {
		return nil, nil, err
	}
	moves, err := s.plan(ctx, t)
	return t, moves, err
}

// plan reads the source, and decides what moves. An origin precedes its mirrors in the result.
func (s *source) plan(ctx context.Context, t *target) ([]move, error) {
	if s.conn.ConnectedServerId() == t.ServerID || (t.Cluster != "" && s.conn.ConnectedClusterName() == t.Cluster) {
		return nil, errs.New(errs.FailedPrecond, "%s is NekoQ's own NATS listener; give the URL of the server to migrate from", t.run.Address)
	}
	streams, err := s.conn.streams(ctx)
	if err != nil {
		return nil, err
	}
	freeze, err := loadFreeze(t.run)
	if err != nil {
		return nil, err
	}
	records, err := tracked[*copyRecord](t.run, typeCopy)
	if err != nil {
		return nil, err
	}

	p := planner{target: t, report: t.run.Report, streams: streams, maxPayload: s.conn.MaxPayload()}
	var moves []move
	for _, name := range sortedKeys(streams) {
		if reason := p.reasonToLeave(streams[name]); reason != "" {
			p.report.Leave("stream", name, "%s", reason)
			continue
		}

		m := move{stream: streams[name], frozen: !needsParking(&streams[name].Config), record: records[name]}
		if err := freeze.hide(m.stream); err != nil {
			return nil, err
		}
		m.mayFire = p.planSchedules(&m.Config) && m.record != nil
		p.adaptStream(m.stream)
		p.adaptConsumers(m.stream)
		moves = append(moves, m)
	}

	slices.SortStableFunc(moves, func(a, b move) int { return cmp.Compare(len(p.origins(a.stream)), len(p.origins(b.stream))) })
	reportCounts(p.report, moves)
	s.reportServer(p.report)
	return moves, nil
}

type planner struct {
	*target
	report     *migrate.Report
	streams    map[string]*stream
	maxPayload int64 // of the source
}

// origins returns the stream that s mirrors, the one that this mirrors, and so on.
func (p planner) origins(s *stream) (chain []*stream) {
	for s.Config.Mirror != nil && !isExternal(s.Config.Mirror) {
		if s = p.streams[s.Config.Mirror.Name]; s == nil || slices.Contains(chain, s) {
			break
		}
		chain = append(chain, s)
	}
	return chain
}

func isExternal(s *server.StreamSource) bool { return s != nil && s.External != nil }

func (p planner) reasonToLeave(s *stream) string {
	for _, origin := range p.origins(s) {
		if p.obstacle(origin) != "" {
			return fmt.Sprintf("it mirrors stream %q, which is left", origin.Config.Name)
		}
	}
	return p.obstacle(s)
}

func (p planner) obstacle(s *stream) string {
	switch size := len(encode(s.Config)); {
	case strings.HasPrefix(s.Config.Name, "$MQTT_"):
		return "NekoQ has its own MQTT streams; MQTT clients get new sessions, and must publish retained messages again"
	case slices.Contains(p.ExternalLogs, s.Config.Name):
		return "it has the name of an event log that NekoQ stores at mq.nats.url"
	case isExternal(s.Config.Mirror):
		return "it mirrors a stream of another account or domain"
	case needsNewerServer(s):
		return "it or a consumer uses features that NekoQ's nats-server " + server.VERSION + " lacks"
	case size > maxConfigBytes:
		return fmt.Sprintf("its configuration has %d bytes, and the limit is %d; shorten its metadata or subjects", size, maxConfigBytes)
	}
	return ""
}

func needsNewerServer(s *stream) bool {
	level, _ := strconv.Atoi(s.Config.Metadata[server.JSRequiredLevelMetadataKey])
	for _, c := range s.consumers {
		consumerLevel, _ := strconv.Atoi(c.Config.Metadata[server.JSRequiredLevelMetadataKey])
		level = max(level, consumerLevel)
	}
	return level > server.JSApiLevel
}

func (p planner) adaptStream(s *stream) {
	c := &s.Config
	replicas := p.Replicas
	if c.PersistMode == server.AsyncPersistMode {
		replicas = 1
	}
	if c.Replicas != replicas {
		p.report.Change("stream", c.Name, "its replicas change from %d to %d", c.Replicas, replicas)
	}
	if c.Placement != nil && (c.Placement.Cluster != "" || len(c.Placement.Tags) > 0) {
		p.report.Change("stream", c.Name, "it loses its placement")
	}
	if c.SubjectDeleteMarkerTTL > 0 {
		p.report.Change("stream", c.Name, "a delete marker that is written during the pause fails the cut-over; choose a time when no key expires")
	}
	c.Replicas, c.Placement, c.Metadata = replicas, nil, userMetadata(c.Metadata)

	c.Subjects = slices.DeleteFunc(c.Subjects, func(subject string) bool {
		owner := p.ownerOf(subject)
		if owner != "" {
			p.report.Leave("subject", subject, "it overlaps %s in NekoQ; stream %q moves with all its messages, but without it", owner, c.Name)
		}
		return owner != ""
	})
	p.adaptSources(s)

	if len(c.Subjects)+len(c.Sources) == 0 && c.Mirror == nil {
		c.Subjects = parkedSubjects(c.Name) // the default is the stream's name, which may be a topic
	}
}

// ownerOf returns what keeps a stream in NekoQ from storing a subject, or "".
func (p planner) ownerOf(subject string) (owner string) {
	if subject == ">" || subject == "*" {
		return "the subjects of all topics"
	}
	for reserved, user := range p.Reserved {
		if server.SubjectsCollide(subject, reserved) {
			owner = max(owner, user) // the same one each time
		}
	}
	return owner
}

func (p planner) adaptSources(s *stream) {
	c := &s.Config
	c.Sources = slices.DeleteFunc(c.Sources, func(from *server.StreamSource) bool {
		if isExternal(from) {
			p.report.Leave("external source", from.Name, "stream %q keeps its messages from there, but gets no more", c.Name)
		}
		return from == nil || isExternal(from)
	})
	p.keepPositions(s)
}

func (p planner) adaptConsumers(s *stream) {
	for _, name := range sortedKeys(s.consumers) {
		c := s.consumers[name].Config
		if isTransient(c) {
			p.report.Change("stream", s.Config.Name, "clients create its ordered consumers and watchers again")
			delete(s.consumers, name)
			continue
		}

		if c.Replicas != 0 && c.Replicas != s.Config.Replicas {
			p.report.Change("consumer", consumerName(s.consumers[name]), "its replicas change from %d to the default", c.Replicas)
			c.Replicas = 0
		}
		if c.PauseUntil != nil && c.PauseUntil.IsZero() {
			c.PauseUntil = nil
		}
		c.Name, c.Metadata = name, userMetadata(c.Metadata)
	}
}

func consumerName(c *server.ConsumerInfo) string { return c.Stream + "." + c.Name }

func reportCounts(report *migrate.Report, moves []move) {
	counts := map[string]int64{}
	for _, m := range moves {
		switch name := m.Config.Name; {
		case strings.HasPrefix(name, "KV_"):
			counts["key-value buckets"]++
		case strings.HasPrefix(name, "OBJ_"):
			counts["object stores"]++
		default:
			counts["streams"]++
		}
		counts["consumers"] += int64(len(m.consumers))
		counts["messages"] += int64(m.State.Msgs)
		counts["bytes"] += int64(m.State.Bytes)
	}

	for _, kind := range []string{"streams", "key-value buckets", "object stores", "consumers", "messages", "bytes"} {
		report.Move(kind, counts[kind])
	}
}

// reportServer names what is in the server's configuration, which no client can read.
func (s *source) reportServer(report *migrate.Report) {
	if s.conn.hasAuthentication {
		report.Leave("users", "", "NATS does not reveal its users and permissions; create them with `nekoq auth`")
	}
	if account := s.conn.account; account != server.DEFAULT_GLOBAL_ACCOUNT && (account != "" || s.conn.hasAuthentication) {
		report.Leave("other accounts", "", "only the streams of this user's account move; migrate each account in turn")
	}
	if s.conn.domain != "" {
		report.Leave("JetStream domain", s.conn.domain, "the streams have none in NekoQ; remove it from the clients' settings before they switch")
	}
	if !s.conn.canPause() {
		report.Change("consumers", "", "nats-server before 2.11 cannot pause them; stop their clients before --cut-over, or both sides deliver")
	}
}
