package format3

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/wire"
	keys "nekoq/warehouse/api"
)

// Native clients of format 3 send the same hello as the first released ones, but some of their methods have other
// messages, and some numbers now belong to other methods. So they are recognised by their requests.

var errClientTooOld = errs.New(errs.VersionTooOld, "this client is too old for this server's native protocol: upgrade the client")

// ScreenClient rejects a request that only a client of format 3 sends. It is a wire.ServerOptions.Screen.
func ScreenClient(r wire.Unversioned) error {
	if isOldKeyRequest(r) || isOldJSONRequest(r) || isOldCommandLine(r) {
		return errClientTooOld
	}
	return nil
}

// Methods as format 3 numbers them.
const (
	methodIDs = 0x0100

	methodPut     = 0x0200
	methodDelete  = 0x0202
	methodList    = 0x0203 // now a stream
	methodHistory = 0x0205 // now deletes a range of keys
	methodRelease = 0x020f // now a stream

	methodDraft   = 0x0262
	methodPublish = 0x0264
	methodCanary  = 0x0269
	methodListen  = 0x0273
)

// nowJSON are the methods of compaction, status, leases and locks, whose requests were binary.
var nowJSON = []wire.Method{0x0206, 0x0207, 0x020a, 0x020b, 0x020c, 0x020d, 0x020e, 0x0210, 0x0211, 0x0213}

func isOldKeyRequest(r wire.Unversioned) bool {
	switch r.Method {
	case methodPut:
		return hasLayout(r.Payload, 3, 2) && !isCurrentPut(r.Payload)
	case methodDelete:
		return hasLayout(r.Payload, 1, 1)
	case methodHistory:
		return !r.InSession && hasLayout(r.Payload, 2, 1)
	case methodList, methodRelease:
		return !r.Stream
	}
	return slices.Contains(nowJSON, r.Method) && len(r.Payload) > 0 && r.Payload[0] < '\t' // flags, not text
}

// hasLayout tells whether a message is exactly a byte of flags, numbers, and byte strings.
func hasLayout(message []byte, numbers, byteStrings int) bool {
	r := record.NewReader(message)
	r.Byte()
	skipNumbers(&r, numbers)
	for range byteStrings {
		r.Bytes()
	}
	return !r.Failed() && r.Len() == 0
}

func isCurrentPut(message []byte) bool {
	var put keys.PutOp
	return put.Decode(message) == nil && bytes.Equal(put.Append(nil), message)
}

// removedFields are the fields that requests had and no longer have, by method.
var removedFields = map[wire.Method][]string{
	0x0103: {"after"}, 0x0107: {"from"}, // lists of generators and workers
	0x0212: {"do"},                       // quotas, space, diff, rollback
	0x0242: {"after"}, 0x0246: {"after"}, // list and watch of areas
	0x0260: {"after"}, 0x026c: {"before"}, // lists of items and releases

	methodDraft: {"type"}, methodPublish: {"type", "direct"}, methodCanary: {"type", "has_content"},
	0x026a: {"content"}, 0x026b: {"content"}, // end of a canary

	methodListen: nil,
}

// maxScreenedBytes bounds the JSON that is read before a request is authorised.
const maxScreenedBytes = 2 << 20

func isOldJSONRequest(r wire.Unversioned) bool {
	removed, listed := removedFields[r.Method]
	if !listed || len(r.Payload) > maxScreenedBytes {
		return false
	}
	var q struct {
		After, From, Do, Before, Type, Direct, Content json.RawMessage
		HasContent                                     json.RawMessage `json:"has_content"`
		Client                                         string
		InParts                                        bool `json:"in_parts"`
	}
	if json.Unmarshal(r.Payload, &q) != nil {
		return false
	}

	switch r.Method {
	case methodListen: // later clients that fill in their own name also ask for parts
		return strings.HasPrefix(q.Client, r.Agent+"@") && !q.InParts
	case methodPublish, methodCanary: // later clients leave it out
		if string(q.Content) == "null" {
			return true
		}
	}

	sent := map[string]json.RawMessage{
		"after": q.After, "from": q.From, "do": q.Do, "before": q.Before, "type": q.Type, "direct": q.Direct, "content": q.Content, "has_content": q.HasContent,
	}
	return slices.ContainsFunc(removed, func(name string) bool { return sent[name] != nil })
}

// isOldCommandLine recognises writes whose request looks current. Later command lines send them without a session.
func isOldCommandLine(r wire.Unversioned) bool {
	return r.Agent == "nekoq-cli" && r.InSession && (r.Method == methodIDs || r.Method == methodDraft)
}
