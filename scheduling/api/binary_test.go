package api

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The struct literals are unkeyed, so that adding a field breaks compilation until this test covers its encoding.
func TestBinaryRoundTrip(t *testing.T) {
	request := PollRequest{"w", 1, []RunningRun{{"a", 2, 3}}, []DoneRun{{"b", 4, Failed, 5, "out"}}, []LogText{{"c", 6, "text"}}, true, true, true, true}
	var gotRequest PollRequest
	require.NoError(t, gotRequest.Decode(request.Append(nil)))
	require.Equal(t, request, gotRequest)

	run := Assignment{"a", 1, "eu", "job", "queue", time.UnixMilli(2).UTC(), 3, 4, 5, 6, map[string]string{"k": "v"}, "in", "parent", "state", 9}
	answer := Polled{[]Assignment{run}, []string{"b"}, []RefusedRun{{"c", "code", "why"}}, []RunTimeout{{"d", 7, 8}}}
	var gotAnswer Polled
	require.NoError(t, gotAnswer.Decode(answer.Append(nil)))
	require.Equal(t, answer, gotAnswer)
}
