package wire

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestJSONErrorsInLists(t *testing.T) {
	var in struct {
		Items []struct {
			ID    uint64 `json:"id,string"`
			Value []byte `json:"value"`
		} `json:"items"`
	}
	require.ErrorContains(t, DecodeJSON([]byte(`{"items":[{"id":1}]}`), &in), "items.id: a JSON number is not valid: want a string")
	require.ErrorContains(t, DecodeJSON([]byte(`{"items":[{"value":"a b"}]}`), &in), "illegal base64 data")
}

func TestJSON(t *testing.T) {
	type base struct {
		Shared string `json:"shared"`
	}
	type inner struct {
		Port uint16 `json:"port"`
	}
	type in struct {
		base
		ID     string `json:"id"`
		Count  int32  `json:"count"`
		Inner  inner  `json:"inner"`
		Voter  bool   `json:"voter"`
		Secret string `json:"-"`
	}
	for _, req := range []string{"", " ", "{}"} {
		var got in
		require.NoError(t, DecodeJSON([]byte(req), &got))
		require.Zero(t, got)
	}
	var got in
	require.NoError(t, DecodeJSON([]byte(`{"id":"n1","count":3,"inner":{"port":1},"voter":true,"shared":"s"}`), &got))
	require.Equal(t, in{base: base{"s"}, ID: "n1", Count: 3, Inner: inner{1}, Voter: true}, got)

	for req, want := range map[string]struct {
		code         errs.Code
		field, limit string
	}{
		`{"idd":"n1"}`:                {errs.UnknownField, "idd", ""},
		`{"inner":{"prot":1}}`:        {errs.UnknownField, "prot", ""},
		`{"id":7}`:                    {errs.InvalidArgument, "id", "a string"},
		`{"count":"x"}`:               {errs.InvalidArgument, "count", "a 32-bit integer"},
		`{"inner":{"port":-1}}`:       {errs.InvalidArgument, "inner.port", "a non-negative 16-bit integer"},
		`{"inner":[]}`:                {errs.InvalidArgument, "inner", "an object"},
		`{"voter":"yes"}`:             {errs.InvalidArgument, "voter", "true or false"},
		`[]`:                          {errs.InvalidArgument, "request", "an object"},
		`{"id":"n1"`:                  {errs.InvalidArgument, "", ""},
		`{"id":"n1"} {}`:              {errs.InvalidArgument, "", ""},
		`nonsense`:                    {errs.InvalidArgument, "", ""},
		`{"count":99999999999999999}`: {errs.InvalidArgument, "count", "a 32-bit integer"},
	} {
		err := errs.From(DecodeJSON([]byte(req), new(in)))
		require.NotNil(t, err, req)
		require.Equal(t, want.code, err.Code, req)
		if want.field == "" {
			continue
		}
		require.Equal(t, want.field, err.Details[0].Field, req)
		require.Equal(t, want.limit, err.Details[0].Limit, req)
		require.Contains(t, err.Message, want.field)
	}
	err := errs.From(DecodeJSON([]byte(`{"idd":"n1"}`), new(in)))
	require.Equal(t, "known fields: shared, id, count, inner, inner.port, voter", err.Details[0].Help)
}
