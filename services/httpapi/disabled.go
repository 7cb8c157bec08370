package httpapi

import (
	"net/http"

	"github.com/gin-gonic/gin"
)

// Off makes prefix, such as "/v1/naming", and every path below it respond with err, so that clients can
// distinguish a disabled service from an unknown path. These paths are not in the OpenAPI document.
func (s *Server) Off(prefix string, err error) {
	s.disabled[prefix] = err
	for _, m := range []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete} {
		for _, path := range []string{prefix, prefix + "/*any"} {
			s.engine.Handle(m, path, func(c *gin.Context) { Fail(c, err) })
		}
	}
}
