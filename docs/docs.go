// Package docs holds the manual, so that the binary can serve it. Programs should not import it.
package docs

import "embed"

// Files has the pages and the files that they link to.
//
//go:embed README.md */*.md pictures *.json
var Files embed.FS
