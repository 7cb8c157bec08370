package consul

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"strconv"
	"strings"
)

// pairOverhead is the usual size of a key in JSON, without its name, value and session.
const pairOverhead = 112

// sizeOfPairs estimates the size of existing keys in JSON, before their values are encoded in base64.
func sizeOfPairs(list []*keyState) (size int) {
	for _, ks := range list {
		size += pairOverhead + len(ks.key) + len(ks.value.Value) + len(ks.session())
	}
	return size
}

// appendPairs appends existing keys as a JSON array of consulkv.Pair, without the prefix of their names.
// With encoding/json, a listing of many keys takes a third longer.
func appendPairs(b []byte, list []*keyState, prefix string) []byte {
	b = append(b, '[')
	for i, ks := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendPair(b, ks, prefix)
	}
	return append(b, ']')
}

func appendPair(b []byte, ks *keyState, prefix string) []byte {
	b = strconv.AppendUint(append(b, `{"LockIndex":`...), ks.meta.Locks, 10)
	b = appendString(append(b, `,"Key":`...), strings.TrimPrefix(ks.key, prefix))
	b = strconv.AppendUint(append(b, `,"Flags":`...), ks.meta.Flags, 10)
	b = appendValue(append(b, `,"Value":`...), ks.value.Value)
	b = strconv.AppendUint(append(b, `,"CreateIndex":`...), ks.value.CreateRevision, 10)
	b = strconv.AppendUint(append(b, `,"ModifyIndex":`...), ks.modifyIndex(), 10)
	if session := ks.session(); session != "" {
		b = appendString(append(b, `,"Session":`...), session)
	}
	return append(b, '}')
}

func appendString(b []byte, s string) []byte {
	b, _ = jsontext.AppendQuote(b, s) // it replaces invalid UTF-8, which another API may have written
	return b
}

// appendValue appends a value in base64. As in Consul, an empty one is null.
func appendValue(b, value []byte) []byte {
	if len(value) == 0 {
		return append(b, "null"...)
	}
	b = base64.StdEncoding.AppendEncode(append(b, '"'), value)
	return append(b, '"')
}
