package mq

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"strings"

	"nekoq/client"
	hostsapi "nekoq/hosts/api"
	"nekoq/internal/bytesize"
	mqapi "nekoq/mq/api"
)

// limitFlag is a limit of a virtual host. As in the other flags, 0 means no limit, whereas the API's 0 allows none.
type limitFlag struct {
	limit   **int64
	inBytes bool
}

// The words that a limitFlag takes besides numbers.
const (
	limitOff  = "off"
	limitDeny = "deny"
)

func (f limitFlag) Type() string {
	if f.inBytes {
		return "size"
	}
	return "count"
}

func (f limitFlag) String() string {
	switch limit := *f.limit; {
	case limit == nil:
		return ""
	case *limit == mqapi.NoLimit:
		return limitOff
	case *limit == 0:
		return limitDeny
	default:
		return strconv.FormatInt(*limit, 10)
	}
}

func (f limitFlag) Set(text string) error {
	limit, err := f.parse(text)
	if err == nil {
		*f.limit = &limit
	}
	return err
}

func (f limitFlag) parse(text string) (int64, error) {
	if text == limitOff || text == "-1" {
		return mqapi.NoLimit, nil
	}
	if f.inBytes {
		size, err := hostsapi.ParseSize(text)
		if err == nil && size == 0 && strings.ContainsAny(text, "123456789") {
			return 0, errors.New("expected at least one byte, or off for no limit")
		}
		return cmp.Or(size, mqapi.NoLimit), err
	}
	if text == limitDeny {
		return 0, nil
	}

	count, err := strconv.ParseInt(text, 10, 64)
	if err != nil || count < 0 {
		return 0, errors.New("expected a number, off for no limit, or deny to allow none")
	}
	return cmp.Or(count, mqapi.NoLimit), nil
}

// usageCells returns the columns BYTES, QUEUES and CONNECTIONS. They stay empty for a server that reports no usage.
func usageCells(h *client.VirtualHost) (bytes, queues, connections string) {
	if h.Usage == nil {
		return "", "", ""
	}

	connections = strconv.FormatInt(h.Usage.Connections, 10)
	if h.Usage.Incomplete {
		connections += "+"
	}
	queues = strconv.FormatInt(h.Usage.Queues, 10)
	return bytesOfLimit(h.Usage.Bytes, h.MaxBytes), withLimit(queues, h.MaxQueues), withLimit(connections, h.MaxConnections)
}

// withLimit returns "412/1000", or "412" without a limit.
func withLimit(used string, limit *int64) string {
	if limit == nil {
		return used
	}
	return used + "/" + strconv.FormatInt(*limit, 10)
}

// bytesOfLimit returns "19.2/20 GiB", in the unit of the limit, or "19.2 GiB" without a limit.
func bytesOfLimit(used int64, limit *int64) string {
	if limit == nil {
		return bytesize.Format(used)
	}

	text := bytesize.Format(*limit)
	_, unitName, _ := strings.Cut(text, " ")
	unit, err := hostsapi.ParseSize("1" + unitName)
	if err != nil { // the unit is "bytes"
		unit = 1
	}

	rounded := math.Round(float64(used)/float64(unit)*10) / 10
	return strconv.FormatFloat(rounded, 'f', -1, 64) + "/" + text
}

// limitCell returns a limit for a table, or "" if there is none.
func limitCell(limit *int64, format func(int64) string) string {
	if limit == nil {
		return ""
	}
	return format(*limit)
}
