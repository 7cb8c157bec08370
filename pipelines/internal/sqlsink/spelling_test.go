package sqlsink

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/pipelines/internal/sqlvalue"
)

func TestOnlyMixedFormatsAreAmbiguous(t *testing.T) {
	for class, cases := range map[sqlvalue.Class]map[string]bool{
		sqlvalue.UUID: {"0a-1f|23-45|bc-de": false, "{0A}|{12}|{F3}": false, "12|0a|0A": true, "0a-1f|0a1f": true, "0a|{0a}": true},
		sqlvalue.Char: {"a|bc|": false, "é |bc": false, "a|a ": true},
		sqlvalue.Decimal: {
			"0|-0.5|100|12.25": false, "0.00|-1.50|10.25": false, "007|012": false, "1|1.0": true, "1.5|1.50": true, "1|01": true,
			"0|-0": true, "1|+1": true, "1|1.": true, "0.5|.5": true, "-0.5|-.5": true, "10e1|1e2": true, "1|1 ": true, "1.5 |1.50 ": true,
		},
		sqlvalue.Time: {
			"01:00:00|100:00:00|-01:00:00|-838:59:59|00:00:00|-00:00:00.5": false,

			"00:00:00|-00:00:00": true, "01:00:00|001:00:00": true, "100:00:00|0100:00:00": true, "-01:00:00|-01:00:00.0": true,
		},
		sqlvalue.Date: {
			"0044-03-15 BC|2024-01-01|10000-01-01|5874897-12-31|0000-00-00": false,

			"2024-01-01|02024-01-01": true, "0044-03-15 BC|044-03-15 BC": true, "2024-01-01|2024-01-01 AD": true,
		},
		sqlvalue.Instant: {
			"2024-01-02T03:04:05Z|0044-03-15 10:00:00.5+00 BC|10000-01-01 00:00:00+00": false,
			"0000-00-00 00:00:00|2024-01-02T03:04:05Z|2024-01-00 03:04:05.5":           false,
			"0044-03-15 10:00:00 BC|2024-01-02T03:04:05|0044-03-15T10:00:00 BC":        true,
			"10000-01-01 00:00:00+00|10000-01-01 01:00:00+01":                          true,
			"0000-00-00|0000-00-00 00:00:00":                                           true,

			"2024-01-02T03:04:05Z|2025-11-12T13:14:10.25Z":          false,
			"2024-01-02 03:04:05.000+01|2025-01-02 03:04:05.123+01": false,
			"2024-01-02T03:04:05Z|2024-01-02T03:04:05.0Z":           true,
			"2024-01-02T03:04:05|2024-01-02 03:04:05":               true,
			"2024-01-02T03:04:05+01:00|2024-01-02T04:04:05+02:00":   true,
			"2024-01-01 24:00:00|2024-01-02 00:00:00":               true,
			"2024-01-24 00:24:00|2024-01-02 00:00:24":               false,
			"2024-01-02|2024-01-02 00:00:00":                        true,
		},
	} {
		for texts, ambiguous := range cases {
			var s spelling
			for i, text := range strings.Split(texts, "|") {
				next := spellingOf(class, []byte(text), s.Form)
				if i == 0 {
					s = next
				}
				s.add(next)
			}
			assert.Equal(t, ambiguous, s.isAmbiguous(), texts)
		}
	}
}
