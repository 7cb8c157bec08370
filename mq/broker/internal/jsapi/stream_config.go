package jsapi

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/streamtable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/record"
)

// minStreamTime is JetStream's minimum of max_age and duplicate_window.
const minStreamTime = 100 * time.Millisecond

func invalidStream(format string, args ...any) error {
	return apiError(server.JSStreamInvalidConfigF, format, args...)
}

// parseStreamConfig validates a request's configuration, and returns it both as sent and with JetStream's defaults.
func (a *API) parseStreamConfig(r *request) (requested, c server.StreamConfig, err error) {
	var params server.StreamConfigRequest
	if err := decode(r.body, &params, streamFields...); err != nil {
		return requested, c, err
	}
	requested, c = params.StreamConfig, params.StreamConfig
	if c.Name != r.stream {
		return requested, c, server.NewJSStreamMismatchError()
	}
	if err := api.CheckName("name", c.Name); err != nil {
		return requested, c, err
	}

	isBelowUnlimited := min(c.MaxMsgs, c.MaxBytes, int64(c.MaxMsgSize), int64(c.MaxConsumers)) < -1
	needsWindow := c.Duplicates == 0 && c.MaxAge > 0 && c.MaxAge < server.StreamDefaultDuplicatesWindow
	if params.Pedantic && (isBelowUnlimited || needsWindow) {
		return requested, c, apiError(server.JSPedanticErrF,
			"pedantic: limits must not be below -1, and a max_age below 2m needs a duplicate_window")
	}

	c.Storage = server.FileStorage
	c.MaxMsgsPer = -1
	c.Replicas = cmp.Or(c.Replicas, 1)
	c.MaxMsgs = orUnlimited(c.MaxMsgs)
	c.MaxBytes = orUnlimited(c.MaxBytes)
	c.MaxMsgSize = orUnlimited(c.MaxMsgSize)
	c.MaxConsumers = orUnlimited(c.MaxConsumers)
	c.Duplicates = cmp.Or(c.Duplicates, min(cmp.Or(c.MaxAge, server.StreamDefaultDuplicatesWindow), server.StreamDefaultDuplicatesWindow))
	if len(c.Subjects) == 0 {
		c.Subjects = new(topology.Topic).Subjects(c.Name)
	}
	if c.Metadata, err = userMetadata(c.Metadata); err != nil {
		return requested, c, err
	}
	if err := a.checkStreamLimits(&c); err != nil {
		return requested, c, err
	}
	return requested, c, checkStreamSubjects(c.Subjects)
}

func (a *API) checkStreamLimits(c *server.StreamConfig) error {
	switch nodes := a.Nodes(); {
	case c.MaxAge != 0 && c.MaxAge < minStreamTime:
		return invalidStream("max_age: %s is below the minimum of %s", c.MaxAge, minStreamTime)
	case c.Duplicates < minStreamTime:
		return invalidStream("duplicate_window: %s is below the minimum of %s", c.Duplicates, minStreamTime)
	case c.MaxAge != 0 && c.Duplicates > c.MaxAge:
		return invalidStream("duplicate_window: %s is longer than max_age, %s", c.Duplicates, c.MaxAge)
	case c.Replicas < 0:
		return server.NewJSReplicasCountCannotBeNegativeError()
	case c.Replicas > nodes:
		return apiError(server.JSStreamReplicasNotSupportedErr,
			"num_replicas: %d is more than the number of nodes, %d; every node has a copy", c.Replicas, nodes)
	}
	return nil
}

func checkStreamSubjects(subjects []string) error {
	if err := checkSubjectList("subjects", subjects); err != nil {
		return err
	}

	for i, subject := range subjects {
		if root := topology.FirstToken(subject); strings.ContainsAny(root, "*>$") || root == "_INBOX" || root == "_INBOX_" || root == "_R_" {
			return unsupported("subjects", "start "+subject+" with a plain word: no wildcard, $ or inbox prefix")
		}
		for _, other := range subjects[:i] {
			if topology.Overlap(subject, other) {
				return invalidStream("subjects: %q overlaps with %q", other, subject)
			}
		}
	}
	return nil
}

// checkStreamUpdate rejects changes that an update must not make.
func checkStreamUpdate(old, c *server.StreamConfig) error {
	switch {
	case old.Retention != c.Retention && (old.Retention == server.WorkQueuePolicy || c.Retention == server.WorkQueuePolicy):
		return invalidStream("retention: an update cannot change it to or from workqueue")
	case old.Retention == server.LimitsPolicy && c.Retention == server.InterestPolicy:
		return unsupported("retention", "an update cannot change it from limits to interest, so create another stream")
	case old.DenyDelete && !c.DenyDelete:
		return invalidStream("deny_delete: an update cannot disable it")
	case old.DenyPurge && !c.DenyPurge:
		return invalidStream("deny_purge: an update cannot disable it")
	case old.AllowMsgTTL && !c.AllowMsgTTL:
		return invalidStream("allow_msg_ttl: an update cannot disable it")
	}
	return nil
}

// config returns the effective configuration of a stream. The topic's settings override the stored
// configuration, because they may have been changed over REST.
func (s *stream) config() server.StreamConfig {
	c := server.StreamConfig{
		Name: s.name, Subjects: s.Subjects(s.name), Retention: server.InterestPolicy, Storage: server.FileStorage,
		Replicas: 1, MaxConsumers: -1, MaxMsgsPer: -1, MaxMsgSize: int32(s.MaxMessageBytes),
	}
	if s.Stream != nil {
		c = server.StreamConfig{}
		_ = json.Unmarshal([]byte(s.Stream.Config), &c) // written by encode, so it is valid
	} else if s.Keeps() {
		c.Retention = server.LimitsPolicy
	}

	c.Description, c.MaxAge, c.Duplicates = s.Description, record.Duration(s.KeepAge), record.Duration(s.DedupeWindow)
	c.MaxMsgs, c.MaxBytes = orUnlimited(int64(s.KeepMessages)), orUnlimited(int64(s.KeepBytes))
	return c
}

// agreesWith reports whether a topic that no JetStream client has defined already has the values that a request sets.
func (s *stream) agreesWith(requested *server.StreamConfig) bool {
	c := s.config()
	return agrees(requested.Description, c.Description) && agrees(requested.Duplicates, c.Duplicates) && agrees(requested.MaxAge, c.MaxAge) &&
		agrees(max(requested.MaxMsgs, 0), c.MaxMsgs) && agrees(max(requested.MaxBytes, 0), c.MaxBytes) &&
		agrees(max(requested.MaxMsgSize, 0), c.MaxMsgSize)
}

// agrees reports whether a requested value is omitted or equals the current one.
func agrees[T comparable](requested, current T) bool { return cmp.Or(requested, current) == current }

var retentions = map[server.RetentionPolicy]topology.Retention{
	server.LimitsPolicy: topology.RetainLimits, server.InterestPolicy: topology.RetainInterest, server.WorkQueuePolicy: topology.RetainWorkQueue,
}

// streamCommand returns the command that applies a configuration to a topic. Settings without a JetStream
// equivalent are preserved.
func (a *API) streamCommand(s *stream, c *server.StreamConfig) (*streamtable.SetStream, error) {
	defaultSpec, err := a.store.TopicSpec(&api.SetTopicRequest{Topic: s.name, TopicSpec: api.TopicSpec{Description: c.Description}})
	if err != nil {
		return nil, err
	}
	spec := s.TopicSpec
	if s.Number == 0 {
		spec = defaultSpec
	}
	if c.MaxMsgSize > 0 { // reset the topic's own limit, which measures size differently
		spec.MaxMessageBytes = defaultSpec.MaxMessageBytes
	}
	spec.Description, spec.DedupeWindow, spec.KeepAge = c.Description, record.Millis(c.Duplicates), record.Millis(c.MaxAge)
	spec.KeepMessages, spec.KeepBytes = uint64(max(c.MaxMsgs, 0)), uint64(max(c.MaxBytes, 0))

	return &streamtable.SetStream{Spec: spec, IfRevision: s.Revision, Stream: topology.Stream{
		Name: s.name, Subjects: c.Subjects, Retention: retentions[c.Retention], DiscardNew: c.Discard == server.DiscardNew,
		MaxMessageSize: uint64(max(c.MaxMsgSize, 0)), MaxConsumers: uint64(max(c.MaxConsumers, 0)), Config: encode(c),
	}}, nil
}
