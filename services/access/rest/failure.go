package rest

import (
	"fmt"
	"html"
	"strings"

	"github.com/gin-gonic/gin"

	"nekoq/services/httpapi"
)

// failurePage needs no other file, because the portal may be switched off.
const failurePage = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Login failed · NekoQ</title>
<style>body { font: 1rem/1.5 system-ui, sans-serif; max-width: 40rem; margin: 4rem auto; padding: 0 1rem; overflow-wrap: anywhere }</style>
<h1>Login failed</h1>
<p>%s</p>
<p><a href="/v1/auth/oidc">Try again</a> · <a href="/portal/">Go to the portal</a></p>
<p><small>Error %s, request %s</small></p>
</html>
`

// writeLoginFailure shows an error of a browser login as a page. A client that does not ask for HTML gets the problem document.
func writeLoginFailure(c *gin.Context, p *httpapi.Problem) {
	c.Header("Cache-Control", "no-store")
	if !strings.Contains(c.GetHeader("Accept"), "text/html") {
		c.Header("Content-Type", httpapi.ProblemType)
		c.JSON(p.Status, p)
		return
	}

	c.Header("Content-Type", "text/html; charset=utf-8")
	c.Header("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
	c.Status(p.Status)
	fmt.Fprintf(c.Writer, failurePage, html.EscapeString(p.Detail), html.EscapeString(p.Code), html.EscapeString(p.RequestID))
}
