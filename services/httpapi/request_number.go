package httpapi

import (
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/command"
	"nekoq/services/errs"
)

// requestNumber is the query parameter that places a write in a client session. It is no header, because a
// server without sessions over HTTP would ignore that, and then apply a retry twice.
const requestNumber = "request_number"

func documentRequestNumber(doc *huma.Operation) {
	doc.Parameters = append(doc.Parameters, queryParam(requestNumber,
		"SESSION.NUMBER.OLDEST: numbers the write in a client session, so that a retry takes effect once."))
}

// withRequestNumber wraps the handler of a write, so that its command carries the request's number.
func withRequestNumber(h gin.HandlerFunc) gin.HandlerFunc {
	return func(c *gin.Context) {
		if c.Request.URL.RawQuery == "" { // saves parsing the query
			h(c)
			return
		}

		if values, isNumbered := c.GetQueryArray(requestNumber); isNumbered {
			id, err := parseRequestNumber(values)
			if err != nil {
				Fail(c, err)
				return
			}
			c.Request = c.Request.WithContext(command.NewContext(c.Request.Context(), id))
		}
		h(c)
	}
}

func parseRequestNumber(values []string) (command.RequestID, error) {
	session, rest, _ := strings.Cut(values[0], ".")
	seq, acked, _ := strings.Cut(rest, ".")
	id := command.RequestID{Session: numberOrZero(session), Seq: numberOrZero(seq), Acked: numberOrZero(acked)}

	if len(values) > 1 || id.Session == 0 || id.Acked == 0 || id.Acked > id.Seq {
		return id, errs.Invalid(requestNumber, truncate(strings.Join(values, ", ")),
			"one SESSION.NUMBER.OLDEST: the session's ID, the write's number from 1, and the lowest number that is unfinished")
	}
	return id, nil
}

func numberOrZero(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0
	}
	return n
}
