package grpcserver

import (
	"testing"

	"nekoq/services/testkit/slow"
)

// overStandard makes serve start grpc-go's own server.
var overStandard bool

// Clients and handlers see the same behaviour with grpc-go's server.
func TestOverTheStandardServer(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	overStandard = true
	defer func() { overStandard = false }()
	for name, test := range map[string]func(*testing.T){
		"calls of all kinds":       TestCallsOfAllKinds,
		"streams of one direction": TestClientAndServerStreaming,
		"metadata":                 TestMetadataBothWays,
		"headers":                  TestHeaderReturnsClientMetadata,
		"statuses":                 TestStatuses,
		"refusals":                 TestErrorMessagesMatchGRPCGo,
		"deadlines":                TestDeadlines,
		"cancelled calls":          TestCancelledCallsEndTheirHandlers,
		"big messages":             TestBigMessages,
		"messages over the limit":  TestMessagesLargerThanTheLimit,
		"compressed requests":      TestCompressedRequests,
		"rate limits":              TestBlockedCallerIsRejected,
		"health":                   TestHealthService,
		"panics":                   TestPanicsEndTheCallOnly,
		"results":                  TestAfterIsCalledForEachRequest,
		"stop while it drains":     TestStopDuringAGracefulStop,
		"answers at a stop":        TestNoResponseIsLostDuringAGracefulStop,
		"stop":                     TestStopAbortsCalls,
		"bursts":                   TestBatchedSendAndReceive,
	} {
		t.Run(name, test)
	}
}
