package scheduling

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"nekoq/scheduling/internal/table"
	"nekoq/services/outgoing"
)

// readResponse reads a response to its end, and returns the outcome of the request.
func (ex *executor) readResponse(
	ctx context.Context, a *assignment, response *http.Response, secrets *outgoing.Redactor,
) table.AttemptResult {
	target := a.spec.Target.HTTP
	scan := bodyScan{maxHead: ex.cfg.Load().MaxAnswer, wanted: []byte(target.Contains)}
	err := scan.read(response)

	text := response.Status + "\n" + strings.ToValidUTF8(string(scan.head), "�")
	if scan.size > scan.maxHead {
		text += "\n" + truncatedNote
	}
	ex.appendLog(a.key, a.run.Attempt, secrets.Text(text))

	end := table.AttemptResult{
		Outcome: table.Failed,
		Status:  int64(response.StatusCode),
		Output:  outputTail(secrets.Text(string(scan.window))),
	}
	switch {
	case err != nil && ctx.Err() != nil: // the target may still be working
		end.Outcome, end.Reason = table.Lost, "the response did not complete"
	case err != nil:
		end.Reason = fitReason(fmt.Sprintf("the response was cut off: %s", secrets.Error(err)))
	case !isSuccess(response.StatusCode, target.Success):
		end.Reason = "the target responded with " + response.Status
		if response.StatusCode/100 == 3 {
			end.Reason += " to " + outgoing.RedactURL(response.Header.Get("Location"))
		}
		end.Reason = fitReason(secrets.Text(end.Reason))
	case !scan.found:
		end.Reason = fmt.Sprintf("the response does not contain %.200q", target.Contains)
	default:
		end.Outcome = table.Succeeded
	}
	return end
}

// bodyScan keeps the start and the end of a body of any length, and searches all of it for a text.
type bodyScan struct {
	maxHead int64
	wanted  []byte

	size         int64
	head, window []byte
	found        bool
}

func (s *bodyScan) read(response *http.Response) error {
	body, err := decodedBody(response)
	if err == nil {
		_, err = io.Copy(s, body)
	}
	s.search()
	return err
}

// Write implements io.Writer.
func (s *bodyScan) Write(b []byte) (int, error) {
	s.size += int64(len(b))
	s.head = append(s.head, b[:min(int64(len(b)), s.maxHead-int64(len(s.head)))]...)
	s.window = append(s.window, b...)

	if keep := max(len(s.wanted), 4*table.MaxOutput); len(s.window) > 2*keep {
		s.search()
		s.window = append(s.window[:0], s.window[len(s.window)-keep:]...)
	}
	return len(b), nil
}

func (s *bodyScan) search() { s.found = s.found || bytes.Contains(s.window, s.wanted) }

// decodedBody undoes the compression that a job's Accept-Encoding asked for.
func decodedBody(response *http.Response) (io.Reader, error) {
	body := bufio.NewReader(response.Body)
	if _, err := body.Peek(1); err == io.EOF {
		return http.NoBody, nil
	} else if err != nil {
		return nil, err
	}

	switch strings.ToLower(response.Header.Get("Content-Encoding")) {
	case "gzip", "x-gzip":
		return gzip.NewReader(body)
	case "deflate":
		return zlib.NewReader(body)
	}
	return body, nil
}

func isSuccess(status int, wanted []string) bool {
	if len(wanted) == 0 {
		return status/100 == 2
	}
	text := strconv.Itoa(status)
	return slices.ContainsFunc(wanted, func(w string) bool {
		for i := range text {
			if w[i] != 'x' && w[i] != text[i] {
				return false
			}
		}
		return true
	})
}
