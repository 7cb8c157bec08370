package management

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"nekoq/services/errs"
)

// route is an endpoint below /api/.
type route struct {
	// pattern is a method and a path, such as "GET queues/{vhost}/{name}". The virtual host of {vhost} must exist,
	// and be open to the caller.
	pattern string
	tag     tag // which the caller needs
	// handle returns a status, or a value to send as JSON. It runs again if users or roles change before its
	// command is applied.
	handle func(*request) (any, error)

	monitored bool // the tag monitoring opens every virtual host to this route

	maxBody int64         // 0 selects defaultMaxBody
	timeout time.Duration // 0 selects requestTimeout
}

var routes = slices.Concat(
	virtualHostRoutes, limitRoutes, userRoutes, policyRoutes, definitionRoutes,
	queueRoutes, exchangeRoutes, bindingRoutes, messageRoutes,
	connectionRoutes, channelRoutes, overviewRoutes, featureRoutes, healthRoutes,
)

var errMethod = errs.New(errs.InvalidArgument, "this path does not take that method")

// findRoute returns the first matching route, and sets the request's path values. It splits the path before it
// decodes it, because names contain slashes.
func findRoute(hr *http.Request) (route, error) {
	path := hr.URL.RawPath // EscapedPath would drop %2F from a path that also has an unescaped character
	if path == "" {
		path = hr.URL.EscapedPath()
	}
	segments := strings.Split(strings.TrimSuffix(path, "/"), "/")

	err := errs.New(errs.NotFound, "%.200s is not in the part of the RabbitMQ management API that NekoQ serves; its web console is the portal", path)
	for _, rt := range routes {
		method, pattern, _ := strings.Cut(rt.pattern, " ")
		parts := strings.Split("/api/"+pattern, "/")
		if !slices.EqualFunc(parts, segments, matchesSegment) {
			continue
		}
		if method != hr.Method && (method != http.MethodGet || hr.Method != http.MethodHead) {
			err = errMethod
			continue
		}

		for i, part := range parts {
			if strings.HasPrefix(part, "{") {
				value, _ := url.PathUnescape(segments[i]) // net/http has validated the path
				hr.SetPathValue(strings.Trim(part, "{}"), value)
			}
		}
		return rt, nil
	}
	return route{}, err
}

// matchesSegment lets only the name of an exchange be empty.
func matchesSegment(part, segment string) bool {
	return part == segment || part == "{exchange}" || (strings.HasPrefix(part, "{") && segment != "")
}
