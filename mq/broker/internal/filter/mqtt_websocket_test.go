package filter

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUpgradeConfirmsTheKeyAndTheSubprotocol(t *testing.T) {
	request := &http.Request{Header: http.Header{}}
	request.Header.Set("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")
	request.Header.Set("Sec-WebSocket-Protocol", "chat, mqttv3.1")

	var response strings.Builder
	require.NoError(t, acceptUpgrade(&response, request))
	require.Equal(t, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"+
		"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\nSec-WebSocket-Protocol: mqttv3.1\r\n\r\n", response.String())
}

func TestLongFrameHasAnExtendedLength(t *testing.T) {
	short := make([]byte, 125)
	require.Equal(t, append([]byte{0x82, 125}, short...), serverFrame(binaryFrame, short))

	long := make([]byte, 126)
	require.Equal(t, append([]byte{0x82, 126, 0, 126}, long...), serverFrame(binaryFrame, long))
}

func TestOnlyTheOwnSiteIsAllowedByDefault(t *testing.T) {
	l := NewListener(t.Context(), Deps{})
	for origin, want := range map[string]bool{
		"":                     true,
		"http://MQ.example:80": true,
		"https://mq.example":   true,
		"http://mq.example:81": false,
		"http://other.example": false,
		"null":                 false,
	} {
		request := &http.Request{Host: "mq.example", Header: http.Header{"Origin": {origin}}}
		require.Equal(t, want, l.allowsOrigin(&filteredWebSocket{request: request}), origin)
	}
}
