package rabbitpolicy

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"nekoq/services/operation"
)

// DurationKeys are the keys whose values are stored as a number of milliseconds.
var DurationKeys = []string{"message-ttl", "expires", "consumer-timeout"}

// ParseMilliseconds returns the value of one of the DurationKeys. A number without a unit counts milliseconds,
// as in RabbitMQ. Any other text is a duration like those of the other fields.
func ParseMilliseconds(text string) (int64, error) {
	if milliseconds, err := strconv.ParseInt(text, 10, 64); err == nil {
		return milliseconds, nil
	}

	hasUnit := strings.TrimRight(text, "0123456789.") == text // ParseDuration would read 1.5 as seconds
	d, err := operation.ParseDuration(text)
	if err != nil || !hasUnit || d%time.Millisecond != 0 {
		return 0, fmt.Errorf("%.60q is not valid: want whole milliseconds, as a number or as a duration such as 500ms, 1h or 7d", text)
	}
	return d.Milliseconds(), nil
}

// FormatMilliseconds returns a duration that ParseMilliseconds reads back.
func FormatMilliseconds(milliseconds int64) string {
	d := time.Duration(milliseconds) * time.Millisecond
	if d.Milliseconds() != milliseconds { // it has overflowed
		return strconv.FormatInt(milliseconds, 10)
	}
	return d.String()
}
