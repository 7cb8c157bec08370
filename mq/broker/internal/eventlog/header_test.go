package eventlog

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestTheTailKeepsTheBytesOfHeaders(t *testing.T) {
	tests := []struct {
		block        string
		isReproduced bool // it costs no request
	}{
		{"", true},
		{"NATS/1.0\r\n\r\n", true},
		{"NATS/1.0\r\na: 1\r\na: 2\r\nb: \r\n\r\n", true},
		{"NATS/1.0\r\n" + strings.Repeat("k:v\r\n", 13_000) + "\r\n", true},
		{"NATS/1.0\r\na:1\r\nb: 2\r\n\r\n", false},
		{"NATS/1.0\r\na:   1\r\n\r\n", false},
		{"NATS/1.0\r\na: 1\r\nno colon\r\n\r\n", false},
		{"NATS/1.0\r\na: 1\r\n\r\nb: 2\r\n\r\n", false},
		{"NATS/1.0\r\n: no name\r\n\r\n", false},
		{"not a header", false},
	}
	log := newPlainLog(t)
	for _, test := range tests {
		header, _ := nats.DecodeHeadersMsg([]byte(test.block))
		_, ok := reproduceHeader(header, len(test.block))
		require.Equal(t, test.isReproduced, ok, "%.80q", test.block)
		log.publish(test.block, "body")
	}

	f := log.follower()
	f.awaitCheck(time.Now())
	require.NoError(t, f.err)
	require.Len(t, f.buffer, len(tests))
	for i, test := range tests {
		require.Equal(t, test.block, string(f.buffer[i].Header))
		require.Equal(t, "body", string(f.buffer[i].Data))
	}
}

func TestCheckHeadersAgreesWithJetStream(t *testing.T) {
	log := newPlainLog(t)
	agree := func(name, value string) error {
		m := &nats.Msg{Subject: "log", Header: nats.Header{name: {value}}}
		err := checkHeaders(m, 1)
		_, rejection := log.js.PublishMsg(t.Context(), m)
		require.Equal(t, rejection == nil, err == nil, "%q", name)
		return err
	}

	for r := range rune(256) {
		_ = agree("a"+string(r), "v")
	}
	require.Error(t, agree("", "v"))
	require.ErrorContains(t, agree("a b", "v"), `"a b"`)

	longest := strings.Repeat("v", maxHeaderBytes-len("NATS/1.0\r\nbig: \r\n\r\n"))
	require.NoError(t, agree("big", longest))
	err := agree("big", longest+"v")
	require.Equal(t, errs.InvalidArgument, errs.CodeOf(err))
	require.ErrorContains(t, err, `at most 65535; move the largest, "big"`)
}

func TestAHeaderThatTheStreamRejectsHasAKnownOutcome(t *testing.T) {
	log := newPlainLog(t)
	for name, value := range map[string]string{"Nats-Rollup": "all", "Nats-TTL": "1s", "Nats-Expected-Stream": "other"} {
		_, err := log.js.PublishMsg(t.Context(), &nats.Msg{Subject: "log", Header: nats.Header{name: {value}}})
		require.Equal(t, errs.FailedPrecond, errs.CodeOf(rejectionOf(err)), name)
	}
	require.NoError(t, rejectionOf(nats.ErrTimeout))
}
