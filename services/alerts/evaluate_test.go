package alerts

import (
	"math"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"nekoq/services/alerts/api"
	"nekoq/services/alerts/internal/table"
	"nekoq/services/operation"
)

func TestDecide(t *testing.T) {
	of := func(m Measurement) Reading {
		m.Target = "a"
		return Reading{Targets: []Measurement{m}, Complete: true}
	}
	holds, fine, unknown, notANumber := of(Measurement{Holds: true}), of(Measurement{}), of(Measurement{Unknown: true}), of(Measurement{Value: math.NaN()})
	absent, gone := Reading{}, Reading{Complete: true}

	// Readings are a minute apart. F is an alert that fires, R one that is resolved.
	otherData := of(Measurement{CannotResolve: func(string) bool { return true }})
	for name, c := range map[string]struct {
		minutes  time.Duration
		readings []Reading
		want     string
	}{
		"once each":                 {0, []Reading{fine, holds, holds, fine, fine, holds}, ".F.R.F"},
		"for":                       {2, []Reading{holds, holds, holds, fine, holds}, "..FR."},
		"a recovery restarts for":   {2, []Reading{holds, holds, fine, holds, holds, holds}, ".....F"},
		"an absence restarts for":   {2, []Reading{holds, absent, holds, holds, holds}, "....F"},
		"unknown keeps for":         {2, []Reading{holds, unknown, unknown, holds}, "...F"},
		"missing data keeps firing": {0, []Reading{holds, unknown, absent, notANumber, fine}, "F...R"},
		"a deleted target resolves": {0, []Reading{holds, gone, gone}, "FR."},
		"other data keeps firing":   {0, []Reading{holds, otherData, fine}, "F.R"},
	} {
		tracker := &tracker{Rule: table.Rule{Definition: table.Definition{For: c.minutes * time.Minute}}}
		var firing []table.Alert
		got := ""
		for i, reading := range c.readings {
			switch next := tracker.decide(reading, firing, time.Unix(int64(60*i), 0)); {
			case len(next.Fire) > 0:
				got, firing = got+"F", []table.Alert{{Observation: next.Fire[0]}}
			case len(next.Resolve) > 0:
				got, firing = got+"R", nil
			default:
				got += "."
			}
		}
		require.Equal(t, c.want, got, name)
	}
}

func TestAFullRuleWritesNothing(t *testing.T) {
	var reading Reading
	for i := range 2 * api.MaxFiring {
		reading.Targets = append(reading.Targets, Measurement{Target: strconv.Itoa(i), Holds: true, Text: strings.Repeat("é", 1000)})
	}

	var firing []table.Alert
	for _, o := range new(tracker).decide(reading, nil, time.Now()).Fire {
		require.True(t, len(o.Text) <= maxTextBytes && utf8.ValidString(o.Text))
		firing = append(firing, table.Alert{Observation: o})
	}
	require.Len(t, firing, api.MaxFiring)
	require.Empty(t, new(tracker).decide(reading, firing, time.Now()).Fire)
}

func TestNormalize(t *testing.T) {
	normalized := func(r api.Rule) (api.Rule, error) {
		if r.Name == "" {
			r.Name = "a"
		}
		if r.URL == "" {
			r.Topic = "t"
		}
		err := normalize(&r)
		return r, err
	}

	const minute = operation.Duration(time.Minute)
	for _, c := range []struct {
		field string
		rule  api.Rule
	}{
		{"name", api.Rule{Ref: api.Ref{Name: "a/b"}, On: api.Disk}},
		{"on", api.Rule{On: "cpu"}},
		{"above", api.Rule{On: api.HostOffline, Above: 1}},
		{"above", api.Rule{On: api.ErrorRate, Above: 5}},
		{"above", api.Rule{On: api.Disk, Above: math.NaN()}},
		{"above", api.Rule{On: api.P99}},
		{"above", api.Rule{On: api.Backlog, Above: 1.5}},
		{"above", api.Rule{On: api.DeadLetters, Above: -1}},
		{"operation", api.Rule{On: api.Backlog, Operation: "GET"}},
		{"window", api.Rule{On: api.Rollback, Window: minute}},
		{"window", api.Rule{On: api.ErrorRate, Window: minute - 1}},
		{"for", api.Rule{On: api.Disk, For: -1}},
		{"for", api.Rule{On: api.Disk, For: maxDuration + 1}},
		{"target", api.Rule{On: api.Disk, Target: "web*"}},
		{"secret", api.Rule{On: api.Disk, Secret: "unused"}},
		{"secret", api.Rule{On: api.Disk, URL: "http://localhost", Secret: "whsec_!"}},
		{"url", api.Rule{On: api.Disk, URL: "ftp://localhost"}},
		{"url, topic, email", api.Rule{On: api.Disk, URL: "http://localhost", Topic: "t"}},
		{"url, topic, email", api.Rule{On: api.Disk, Email: "a@example.com", Topic: "t"}},
		{"repeat", api.Rule{On: api.Disk, Repeat: -1}},
	} {
		_, err := normalized(c.rule)
		require.ErrorContains(t, err, "invalid_argument: "+c.field+":", "%+v", c.rule)
	}

	disk, _ := normalized(api.Rule{On: api.Disk})
	rate, _ := normalized(api.Rule{On: api.ErrorRate})
	app, _ := normalized(api.Rule{On: api.CrashLoop, Target: "shop"})
	require.Equal(t, []any{0.9, 5 * minute, "default/shop"}, []any{disk.Above, rate.Window, app.Target})
}
