package manifestfile

import (
	"path/filepath"
	"strings"

	"nekoq/internal/lazyregexp"
	"nekoq/warehouse/config/format"
)

const maxGitConfigBytes = 1 << 20

// originURL matches the URL of the remote "origin" in a Git configuration.
var originURL = lazyregexp.New(`(?m)^\[remote "origin"\][^\[]*?^\s*url\s*=\s*(\S+)`)

// repositoryOf returns the owner and the name of the Git repository that holds a path, or "" if it cannot tell.
// It leaves out the rest of the origin's URL, which differs between checkouts and may have a password.
func repositoryOf(path string) string {
	for dir := path; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		config, err := format.ReadFile(filepath.Join(dir, ".git", "config"), maxGitConfigBytes)
		if err != nil {
			continue
		}
		if match := originURL().FindSubmatch(config); match != nil {
			return repositoryName(string(match[1]))
		}
		return ""
	}
	return ""
}

// urlPath matches the path of https://host/PATH, ssh://host/PATH and host:PATH.
var urlPath = lazyregexp.New(`^(?:[\w+]+://[^/]*/|[^/:]+:)([\w./~%-]{1,255})$`)

func repositoryName(url string) string {
	match := urlPath().FindStringSubmatch(url)
	if match == nil {
		return ""
	}
	parts := strings.Split(strings.TrimSuffix(strings.Trim(match[1], "/"), ".git"), "/")
	return strings.ToLower(strings.Join(parts[max(len(parts)-2, 0):], "/"))
}
