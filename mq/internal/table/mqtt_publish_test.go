package table

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
)

// addTopics creates the topics "open", "full" and "guarded". Only the first takes a message from MQTT.
func (s *mqttState) addTopics() {
	apply := func(kind command.Kind, payload []byte) { require.NoError(s.t, s.apply(kind, payload).Err) }
	apply(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "open"}))
	apply(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "guarded", Spec: topology.TopicSpec{Producers: []string{"shop"}}}))

	apply(topology.KindSetTopic, record.Encode(&topology.SetTopic{Name: "full"}))
	apply(topology.KindSetQueue, record.Encode(&topology.SetQueue{Name: "q", Spec: topology.QueueSpec{MaxMessages: 1}}))
	apply(topology.KindBind, record.Encode(&topology.Binding{Topic: "full", Queue: "q"}))
	filler := queuetable.Publish{Topic: "full", Messages: [][]byte{body(1)}}
	apply(queuetable.KindPublish, filler.Encode())
}

func (d mqttDevice) publishTo(topic, payload string, mode mqtttable.Mode) mqtttable.Op {
	return mqtttable.Op{Connection: d.connection, Backlog: d.backlog, Publish: &mqtttable.Publish{
		Publication: publication(topic, payload, 1),
		Topic:       topic,
		Head:        stored.EncodeMessage(&stored.Message{}),
		Mode:        mode,
	}}
}

func TestMQTTPublishInEveryMode(t *testing.T) {
	s := newMQTTState(t, mqtttable.Limits{})
	s.addTopics()
	subscriber := s.connect("subscriber", 1, "#")
	sender := s.connect("sender", 1)

	type effect struct {
		outcome   mqtttable.Outcome
		delivered bool
		nextWaits bool
	}
	var (
		published     = effect{outcome: mqtttable.OK, delivered: true}
		skipped       = effect{outcome: mqtttable.Unstored, delivered: true}
		later         = effect{outcome: mqtttable.Later, nextWaits: true}
		full          = effect{outcome: mqtttable.Full}
		fullWaits     = effect{outcome: mqtttable.Full, nextWaits: true}
		rejected      = effect{outcome: mqtttable.Rejected}
		rejectedWaits = effect{outcome: mqtttable.Rejected, nextWaits: true}
	)

	const unknownMode = 200
	modes := []mqtttable.Mode{mqtttable.Strict, mqtttable.Final, mqtttable.Patient, mqtttable.BestEffort, unknownMode}
	for topic, wants := range map[string][]effect{
		"open":    {published, published, published, published, published},
		"deleted": {later, later, later, later, later},
		"full":    {full, fullWaits, fullWaits, skipped, full},
		"guarded": {rejected, rejectedWaits, skipped, skipped, skipped},
	} {
		for i, mode := range modes {
			payload := fmt.Sprintf("%s in mode %d", topic, mode)
			results := s.batch(sender.publishTo(topic, payload, mode), sender.publishTo("open", "next", mode))

			require.Equal(t, wants[i], effect{
				outcome:   results[0].Outcome,
				delivered: slices.Contains(s.payloads(subscriber), payload),
				nextWaits: results[1].Outcome == mqtttable.Later,
			}, payload)
		}
	}
}
