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

// On the client port, format 3 clients send the same hello as the first released clients. But some of
// their methods have different messages, and some method numbers have been reassigned. They must
// therefore be recognised by their requests.

var errClientTooOld = errs.New(errs.VersionTooOld, "this client is too old for this server's native protocol: upgrade the client")

// ScreenClient rejects a request that only a format 3 client would send. It is used as wire.ServerOptions.Screen.
func ScreenClient(r wire.Unversioned) error {
	if isOldKeyRequest(r) || isOldJSONRequest(r) || isOldCLIRequest(r) {
		return errClientTooOld
	}
	return nil
}

// Method numbers in format 3.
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

// formerlyBinaryMethods lists the methods for compaction, status, leases and locks. Their requests were
// binary in format 3, and are now JSON.
var formerlyBinaryMethods = []wire.Method{0x0206, 0x0207, 0x020a, 0x020b, 0x020c, 0x020d, 0x020e, 0x0210, 0x0211, 0x0213}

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
	// A flags byte, which cannot start JSON.
	return slices.Contains(formerlyBinaryMethods, r.Method) && len(r.Payload) > 0 && r.Payload[0] < '\t'
}

// hasLayout reports whether message consists of exactly a flags byte and the given numbers of varints and
// byte strings.
func hasLayout(message []byte, varints, byteStrings int) bool {
	r := record.NewReader(message)
	r.Byte()
	skipVarints(&r, varints)
	for range byteStrings {
		r.Bytes()
	}
	return !r.Failed() && r.Len() == 0
}

func isCurrentPut(message []byte) bool {
	var put keys.PutOp
	return put.Decode(message) == nil && bytes.Equal(put.Append(nil), message)
}

// removedFields lists, by method, the JSON fields that only format 3 requests have.
var removedFields = map[wire.Method][]string{
	0x0103: {"after"}, 0x0107: {"from"}, // lists of generators and workers
	0x0212: {"do"},                       // quotas, space, diff, rollback
	0x0242: {"after"}, 0x0246: {"after"}, // list and watch of areas
	0x0260: {"after"}, 0x026c: {"before"}, // lists of items and releases

	methodDraft: {"type"}, methodPublish: {"type", "direct"}, methodCanary: {"type", "has_content"},
	0x026a: {"content"}, 0x026b: {"content"}, // end of a canary

	methodListen: nil,
}

// maxScreenedBytes limits the JSON that is parsed here, before the request is authorized.
const maxScreenedBytes = 2 << 20

func isOldJSONRequest(r wire.Unversioned) bool {
	removed, listed := removedFields[r.Method]
	if !listed || len(r.Payload) > maxScreenedBytes {
		return false
	}
	var fields struct {
		After, From, Do, Before, Type, Direct, Content json.RawMessage
		HasContent                                     json.RawMessage `json:"has_content"`
		Client                                         string
		InParts                                        bool `json:"in_parts"`
	}
	if json.Unmarshal(r.Payload, &fields) != nil {
		return false
	}

	switch r.Method {
	case methodListen: // newer clients that generate their own name also set in_parts
		return strings.HasPrefix(fields.Client, r.Agent+"@") && !fields.InParts
	case methodPublish, methodCanary: // newer clients omit a null content
		if string(fields.Content) == "null" {
			return true
		}
	}

	sent := map[string]json.RawMessage{
		"after": fields.After, "from": fields.From, "do": fields.Do, "before": fields.Before,
		"type": fields.Type, "direct": fields.Direct, "content": fields.Content, "has_content": fields.HasContent,
	}
	return slices.ContainsFunc(removed, func(name string) bool { return sent[name] != nil })
}

// isOldCLIRequest recognises writes of the old CLI whose payload looks current. The old CLI sends them in
// a session, and newer versions do not.
func isOldCLIRequest(r wire.Unversioned) bool {
	return r.Agent == "nekoq-cli" && r.InSession && (r.Method == methodIDs || r.Method == methodDraft)
}
