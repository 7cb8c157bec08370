package httpapi

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/internal/idempotency"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const (
	idempotencyKey     = "Idempotency-Key"
	idempotentReplayed = "Idempotent-Replayed"

	maxIdempotencyKeyBytes = 255
)

// UseIdempotency makes writes honour the Idempotency-Key header. Call it before Start.
func (s *Server) UseIdempotency(store *idempotency.Store) { s.idempotency = store }

func documentIdempotency(doc *huma.Operation) {
	doc.Parameters = append(doc.Parameters, &huma.Param{
		Name: idempotencyKey, In: "header", Description: "Makes the request idempotent: a retry with the same key gets the first response.",
		Schema: &huma.Schema{Type: huma.TypeString, MinLength: new(1), MaxLength: new(maxIdempotencyKeyBytes)},
	})
}

// keyOwner returns the namespace of a caller's idempotency keys: its user, plus its token if the token
// restricts the user's permissions. Keys stored while authentication is disabled belong to no user.
func (s *Server) keyOwner(p auth.Principal) string {
	if policy, ok := s.authz.(auth.Policy); ok && policy.IsOff() {
		return ""
	}
	if tokens, ok := s.authz.(auth.Restricter); ok {
		return p.Name + "\n" + tokens.Restriction(p)
	}
	return p.Name
}

// serveIdempotent serves a write that has an Idempotency-Key. It replays the stored response if there is
// one. Otherwise it runs the handler, and stores a final response before sending it.
func (s *Server) serveIdempotent(c *gin.Context, r *request, h gin.HandlerFunc) {
	switch unauthenticatedLimit, err := s.gate.Authenticate(r, r.route.operation); {
	case err != nil:
		Fail(c, err)
		return
	case unauthenticatedLimit > 0: // a login, which has no user yet and is safe to repeat
		s.dispatch(c, r, h)
		return
	}

	attempt, err := s.beginAttempt(c, r)
	if err != nil {
		Fail(c, err)
		return
	}
	if attempt.Response != nil {
		s.replay(c, attempt.Response)
		return
	}

	granted := &auth.Grants{}
	r.principal.Granted = granted
	resp := capture(c, func() { s.dispatch(c, r, s.withKey(r, attempt.Key, h)) })
	resp.needs = granted.Demands()
	if !resp.isFinal() {
		resp.send(c)
		return
	}
	switch first, err := s.idempotency.Finish(r, &attempt.Key, resp.encode(), resp.status >= http.StatusBadRequest); {
	case err != nil:
		Fail(c, err)
	case first != nil:
		s.replay(c, first)
	default:
		resp.send(c)
	}
}

func (s *Server) beginAttempt(c *gin.Context, r *request) (*idempotency.Attempt, error) {
	if s.idempotency == nil {
		return nil, errs.New(errs.Unimplemented, "this server does not support %s; omit the header", idempotencyKey)
	}
	if number, isNumbered := c.GetQuery(requestNumber); isNumbered {
		return nil, errs.Invalid(requestNumber, truncate(number), "either that or "+idempotencyKey+", not both")
	}

	key, err := parseIdempotencyKey(r.reqHeader[idempotencyKey])
	if err != nil {
		return nil, err
	}
	hash, err := hashRequest(c.Request)
	if err != nil {
		return nil, err
	}
	return s.idempotency.Begin(r, s.keyOwner(r.principal), key, hash)
}

// parseIdempotencyKey accepts a quoted key, as the IETF draft specifies, and an unquoted key, as most
// clients send it.
func parseIdempotencyKey(values []string) (string, error) {
	key := values[0]
	if len(key) >= 2 && key[0] == '"' && key[len(key)-1] == '"' {
		key = key[1 : len(key)-1]
	}
	if len(values) > 1 || key == "" || len(key) > maxIdempotencyKeyBytes {
		return "", errs.Invalid(idempotencyKey, truncate(strings.Join(values, ", ")),
			"one key of 1 to "+strconv.Itoa(maxIdempotencyKeyBytes)+" bytes, such as a UUID")
	}
	return key, nil
}

// hashRequest hashes everything that determines a request's effect, which excludes credentials. It
// consumes the body and replaces it with a copy.
func hashRequest(req *http.Request) ([]byte, error) {
	h := sha256.New()
	query := req.URL.Query()
	query.Del("access_token")
	_, _ = fmt.Fprintf(h, "%s %q %q\n", req.Method, req.URL.EscapedPath(), query.Encode())
	for _, name := range slices.Sorted(maps.Keys(req.Header)) {
		if name == "Content-Type" || name == ifMatch || name == ifNoneMatch || strings.HasPrefix(name, "Ce-") {
			_, _ = fmt.Fprintf(h, "%s %q\n", name, req.Header[name])
		}
	}
	_, _ = h.Write([]byte("\n"))

	if req.Body != nil && req.Body != http.NoBody {
		body, err := readAll(req)
		if err != nil {
			return nil, errs.From(err)
		}
		_, _ = h.Write(body)
		req.Body = io.NopCloser(bytes.NewReader(body))
	}
	return h.Sum(nil), nil
}

// withKey wraps h so that the operation's command carries the key and stores its result under it. An
// operation.Repeat is idempotent anyway, so only its HTTP response is stored.
func (s *Server) withKey(r *request, key command.IdempotencyKey, h gin.HandlerFunc) gin.HandlerFunc {
	if r.route.effect != operation.Write {
		return h
	}
	if r.route.long && s.prefersTask(r.reqHeader) {
		key.Name[0]++ // a separate key: the 202 response is stored before the task's command runs
	}
	return func(c *gin.Context) {
		c.Request = c.Request.WithContext(command.NewContext(c.Request.Context(), command.RequestID{Key: &key}))
		h(c)
	}
}

// replay sends a stored response if the caller still has all the permissions that the original request required.
func (s *Server) replay(c *gin.Context, stored []byte) {
	first, err := decodeResponse(stored)
	if err == nil {
		err = auth.Ask(c.Request.Context(), s.authz, first.needs)
	}
	if err != nil {
		Fail(c, err)
		return
	}
	first.header.Set(idempotentReplayed, "true")
	first.send(c)
}
