package binary_test

import (
	"encoding/json"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/shapes"
	"nekoq/test/harness"
	mqtt "nekoq/test/mqttclient"
	"nekoq/test/release"
)

// Every operation is sent to an upgraded node of a cluster whose other nodes run the release. Each write is
// repeated once per field, so new operations and fields are covered automatically.
func TestEveryOperationBesideTheRelease(t *testing.T) {
	t.Parallel()
	operations := declaredOperations(t)
	slices.SortFunc(operations, func(a, b *operation.Operation) int { return strings.Compare(a.Name, b.Name) })

	for index, leader := range []string{"new", "old"} {
		t.Run(leader+" leader", func(t *testing.T) {
			t.Parallel()
			m := startMixed(t, index, operations)
			for _, o := range operations {
				m.send(o)
			}

			m.RequireEqualHashes()
			require.Equal(t, clusterVersionOf[release.Commit], m.clusterVersion())
			t.Logf("%d operations, %d writes", len(operations), m.x.sent)
		})
	}
}

// mixed is a secure cluster in which only the first node is upgraded.
type mixed struct {
	*cluster
	x          *inflater
	leader     *process.Nekoq
	operations map[string]*operation.Operation

	// plan is in testdata/mixed_samples.json, beside the values.
	plan struct {
		// Before lists the operations that create what an operation names. A value such as "$runs.0.token"
		// stands for a field of the last response to one of them.
		Before map[string][]string
		// Rejected lists the writes that this test cannot make succeed, by the reason.
		Rejected map[string][]string
	}
}

func startMixed(t *testing.T, leader int, operations []*operation.Operation) *mixed {
	settings := process.StableLeader("auth.self_registration=true", "backup.dir="+t.TempDir(), process.WithMQTT)
	c := prepareCluster(t, 3, settings...)
	for _, n := range c.Nodes {
		n.UseBinary(binaryOf(t, release.Commit))
	}
	c.Start()
	c.upgrade(c.Nodes[0])

	m := &mixed{cluster: c, leader: c.Nodes[leader], operations: map[string]*operation.Operation{}}
	m.x = newInflater(t, c.Nodes[0], "samples.json", "mixed_samples.json")
	require.NoError(t, json.Unmarshal([]byte(readFile(t, "testdata/mixed_samples.json")), &m.plan))
	for _, o := range operations {
		m.operations[o.Name] = o
	}
	return m
}

func (m *mixed) sample(o *operation.Operation) object {
	return m.x.samplesOf(o, "native").request(shapes.Of(o.Request))
}

// send sends the requests of an operation. One of those of a write must succeed or wait for the
// upgrade, since a request that fails validation proves nothing.
func (m *mixed) send(o *operation.Operation) {
	if o.Effect != operation.Write && o.Effect != operation.Repeat {
		m.call(o, m.sample(o), "")
		return
	}

	m.moveLeadership(m.leader)
	m.x.createFixtures()
	code, message := m.write(o, m.sample(o))
	codes := []errs.Code{code}
	for _, request := range m.x.samplesOf(o, "native").variations(shapes.Of(o.Request), m.sample(o)) {
		if !reflect.DeepEqual(request, m.sample(o)) {
			code, _ := m.write(o, request)
			codes = append(codes, code)
		}
	}

	excused := slices.Contains(slices.Concat(slices.Collect(maps.Values(m.plan.Rejected))...), o.Name)
	if !excused && !slices.Contains(codes, "") && !slices.Contains(codes, errs.VersionTooOld) {
		m.T.Errorf("%s needs a valid sample in testdata/mixed_samples.json: %s", o.Name, message)
	}
}

// write sends a request after those that create what it names. If these need the upgrade, so does the request.
func (m *mixed) write(o *operation.Operation, request any) (errs.Code, string) {
	if strings.HasPrefix(o.Name, "mq.mqtt_") {
		m.createMQTTFixtures()
	}

	m.x.sent++
	last := ""
	for _, name := range m.plan.Before[o.Name] {
		setup := m.operations[name]
		require.NotNil(m.T, setup, name)
		if code, message := m.call(setup, m.sample(setup), last); code != "" {
			m.call(o, request, "")
			return code, name + ": " + message
		}

		response := reflect.New(setup.Answer).Interface()
		require.NoError(m.T, operation.Decode(m.x.response, response), name)
		text, err := json.Marshal(response)
		require.NoError(m.T, err)
		last = string(text)
	}
	return m.call(o, request, last)
}

// createMQTTFixtures creates the session, the subscription and the retained message that the samples name.
func (m *mixed) createMQTTFixtures() {
	n := m.Nodes[0]
	d := connectDevice(m.T, n, mqtt.Options{ID: "c", Password: n.Token})
	d.publish(mqtt.Message{Topic: "t", Payload: "a", QoS: 1, Retain: true})
	d.subscribe(1, "t/#")
}

var responseField = regexp.MustCompile(`"\$[\w.]+"`)

// call sends one request, and requires that no node ends.
func (m *mixed) call(o *operation.Operation, request any, lastResponse string) (errs.Code, string) {
	text, err := json.Marshal(request)
	require.NoError(m.T, err)
	text = responseField.ReplaceAllFunc(text, func(field []byte) []byte {
		var value any
		if lastResponse != "" {
			value = jsonValue(m.T, lastResponse, strings.Trim(string(field), `"$`))
		}
		encoded, _ := json.Marshal(value)
		return encoded
	})
	if err := json.Unmarshal(m.x.fresh(text), o.NewRequest()); err != nil {
		return notSent, err.Error() // a variation of the wrong type
	}

	code, message := m.x.sendNative(o, decodeJSON(m.T, string(text)).(object), 0)
	for _, n := range m.Nodes {
		require.True(m.T, harness.Running(n), "%s %s has ended %s", o.Name, text, n.ID)
	}
	assert.NotContains(m.T, []errs.Code{errs.Internal, errs.OutcomeUnknown}, code, "%s %s: %s", o.Name, text, message)
	return code, message
}

// variations returns values of the shape s that each differ from valid by one more field, at any depth.
func (v samples) variations(s *shapes.Shape, valid any) (all []any) {
	switch s.Kind {
	case shapes.Struct:
		fields, _ := valid.(object)
		return v.structVariations(s, fields)
	case shapes.List:
		var first any
		if list, _ := valid.([]any); len(list) > 0 {
			first = list[0]
		}
		for _, item := range v.variations(s.Elem, first) {
			all = append(all, []any{item})
		}
		return all
	}
	if valid != nil {
		return []any{valid}
	}

	switch s.Kind {
	case shapes.Map, shapes.Pairs:
		for _, item := range v.variations(s.Elem, nil) {
			all = append(all, object{"k": item})
		}
		return all
	case shapes.Scalar:
		return []any{1, true}
	case shapes.Word:
		return []any{"1s"}
	case shapes.Base64:
		return []any{"YQ=="}
	}
	return []any{"a"}
}

func (v samples) structVariations(s *shapes.Shape, valid object) (all []any) {
	for _, f := range s.Fields {
		if f.MaxDepth > 0 {
			continue // recursive
		}
		part, ok := valid[f.Name]
		if !ok {
			part = v["?"+f.Name]
		}

		for _, part := range v.variations(f.Shape, part) {
			varied := object{}
			if !isUnion(s) {
				maps.Copy(varied, valid)
			}
			varied[f.Name] = part
			all = append(all, varied)
		}
	}
	return all
}
