package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	configapi "nekoq/warehouse/config/api"
)

type money struct{ cents int }

// receive decodes a body as a subscription does.
func receive[T any](body []byte) (received T, err error) {
	handle := HandleJSON(func(_ context.Context, _ *Message, value T) error {
		received = value
		return nil
	})

	var message Message
	message.Data = body
	err = handle(context.Background(), &message)
	return received, err
}

// valueGenerator makes values of the types that an any is decoded into. Now and then it adds a part that JSON would lose.
type valueGenerator struct {
	*rand.Rand
	lossPaths []string
}

func (g *valueGenerator) value(path string, depth int) any {
	switch {
	case g.IntN(40) == 0:
		g.lossPaths = append(g.lossPaths, path)
		losses := []any{"caf\xe9", money{1}, &money{1}, errors.New("failed")}
		return losses[g.IntN(len(losses))]
	case depth == 0:
		return g.scalar()
	case g.IntN(2) == 0:
		list := []any{}
		for i := range g.IntN(4) {
			list = append(list, g.value(path+"/"+strconv.Itoa(i), g.IntN(depth)))
		}
		return list
	default:
		object := map[string]any{}
		for _, name := range []string{"ID", "id", "é<"}[:g.IntN(4)] {
			object[name] = g.value(path+"/"+name, g.IntN(depth))
		}
		return object
	}
}

func (g *valueGenerator) scalar() any {
	large := 1<<53 + g.Int64N(math.MaxInt64-1<<53)
	scalars := []any{
		nil, true, "", "{}", "\uFFFD", "9007199254740993", string(g.Int32N(0xd800)),
		g.NormFloat64(), float64(g.Int64N(1 << 53)), (1 + g.Float64()) * 1e20, g.Float64() * 1e300,
		large, -large, 1<<63 | g.Uint64(), json.Number(fmt.Sprint(large, "", large)),
	}
	return scalars[g.IntN(len(scalars))]
}

func TestBodyIsDecodedAsSentOrRejected(t *testing.T) {
	for seed := range uint64(2000) {
		generator := valueGenerator{Rand: rand.New(rand.NewPCG(seed, 0))}
		sent := map[string]any{"value": generator.value("/value", 5)}

		message, err := NewMessageJSON("", sent)
		if len(generator.lossPaths) > 0 {
			require.ErrorContains(t, err, "no JSON form: "+generator.lossPaths[0]+" is ", "seed %d", seed)
			continue
		}
		require.NoError(t, err, "seed %d", seed)

		received, err := receive[map[string]any](message.Bytes())
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, sent, received, "seed %d", seed)
	}
}

func TestLossNamesItsPathAndTheWayOut(t *testing.T) {
	type order struct {
		Prices []money `json:"prices"`
		Err    error
	}

	for want, body := range map[string]any{
		"it is a client.money, which has no exported fields (export them":   money{1},
		"/prices/1 is a client.money":                                       order{Prices: []money{{}, {1}}},
		"/Err is an error of type fmt.wrapError (use the text of its Error": order{Err: fmt.Errorf("a: %w", context.Canceled)},
		"/0 is a string that is not valid UTF-8 (use a []byte":              []string{"é"[:1]},
		"/names/ is a string that is not valid UTF-8":                       map[string]map[string]int{"names": {"\xff": 1}},
	} {
		_, err := NewMessageJSON("", body)
		assert.ErrorContains(t, err, want)
		assert.NoError(t, (&JobRun{session: new(workSession)}).ResultJSON(body), "the work of the run is done")
	}
}

func TestOrdinaryStructIsSentAsEncodingJSONWritesIt(t *testing.T) {
	type address struct{ City string }
	type customer struct{ address }
	type options struct {
		Gift  bool `json:",omitempty"`
		cache int
	}
	type order struct {
		sync.Mutex
		Lock     sync.RWMutex
		Customer customer
		Options  options
		Tags     map[string]struct{}
		At       time.Time
		Total    *big.Int
		From     netip.Addr
		Raw      json.RawMessage
		Err      error
		Skipped  money `json:"-"`
		internal money
	}
	sent := &order{
		Customer: customer{address{"Oslo \uFFFD"}},
		Options:  options{cache: 1},
		Tags:     map[string]struct{}{"new": {}},
		At:       time.Unix(1, 0),
		Total:    big.NewInt(5),
		From:     netip.IPv6Loopback(),
		Raw:      json.RawMessage("{}"),
		Skipped:  money{1},
		internal: money{1},
	}
	sent.Mutex.Lock()
	defer sent.Mutex.Unlock()

	want, err := json.Marshal(sent)
	require.NoError(t, err)
	message, err := NewMessageJSON("", sent)
	require.NoError(t, err)
	require.Equal(t, string(want), string(message.Bytes()))
}

func TestLossIsFoundBehindEmbeddedFieldsAndInDeepValues(t *testing.T) {
	type priced struct{ Prices [1]*money }
	type order struct{ *priced }
	_, err := NewMessageJSON("", order{&priced{[1]*money{{1}}}})
	require.ErrorContains(t, err, "/Prices/0 is a client.money")

	var deep any = money{1}
	for range maxSearchDepth {
		deep = []any{deep}
	}
	_, err = NewMessageJSON("", deep)
	require.ErrorContains(t, err, "/0/0 is a client.money")
}

func TestCycleThroughAHiddenFieldIsSent(t *testing.T) {
	type link struct{ Next any }
	type node struct {
		link
		Next struct{} // hides the other one from encoding/json
	}
	sent := &node{}
	sent.link.Next = sent

	message, err := NewMessageJSON("", sent)
	require.NoError(t, err)
	require.JSONEq(t, `{"Next":{}}`, string(message.Bytes()))
}

// omissionCounter counts how often encoding/json considers it for omitzero, which is once in each pass.
type omissionCounter struct{ Passes *int }

func (c omissionCounter) IsZero() bool {
	*c.Passes++
	return true
}

func TestEmptyMapCausesNoSecondPass(t *testing.T) {
	type order struct {
		Labels  map[string]string
		At      time.Time
		Counter omissionCounter `json:",omitzero"`
	}

	passes := 0
	_, err := NewMessageJSON("", order{map[string]string{}, time.Unix(1, 0), omissionCounter{&passes}})
	require.NoError(t, err)
	require.Equal(t, 1, passes)
}

// A long number selects another decoder, which must be as strict and as lenient as the usual one.
func TestLongNumberChangesNothingElse(t *testing.T) {
	type order struct {
		ID    int64
		Extra any
	}

	for _, rest := range []string{
		`}`, `,"unknown":1}`, `,"extra":[1,0.12345678901234567,1e18]}`, `,"Extra":1,"Extra":2}`,
		`,"Extra":1e999}`, `,"ID":"one"}`, `} trailing`, `,"Extra":1`,
	} {
		body := []byte(`{"id":9007199254740993` + rest)
		var want order
		wantErr := json.Unmarshal(body, &want)

		received, err := receive[order](body)
		if wantErr != nil {
			assert.Error(t, err, "%s", body)
			continue
		}
		assert.NoError(t, err, "%s", body)
		assert.Equal(t, want, received, "%s", body)
	}
}

func TestConfigurationKeepsLargeIntegers(t *testing.T) {
	value := ConfValue{Type: configapi.JSON, Bytes: []byte(`{"tenant":9007199254740993,"items":50}`)}

	var settings map[string]any
	require.NoError(t, value.Decode(&settings))
	require.Equal(t, map[string]any{"tenant": int64(9007199254740993), "items": 50.0}, settings)
}

func BenchmarkJSONBody(b *testing.B) {
	type order struct {
		ID     int64
		Email  string
		Items  []string
		Labels map[string]string
	}
	items := []string{"a kettle", "two cups", "green tea"}

	for name, sent := range map[string]order{
		"plain":        {ID: 7, Email: "ann@example.com", Items: items},
		"large ID":     {ID: 1 << 60, Email: "ann@example.com", Items: items},
		"empty object": {ID: 7, Email: "ann@example.com", Items: items, Labels: map[string]string{}},
	} {
		message, err := NewMessageJSON("", sent)
		require.NoError(b, err)

		b.Run("encode/"+name, func(b *testing.B) {
			for b.Loop() {
				_, _ = NewMessageJSON("", sent)
			}
		})
		b.Run("decode/"+name, func(b *testing.B) {
			for b.Loop() {
				_ = decodeBody(message.Bytes(), new(order))
			}
		})
	}
}
