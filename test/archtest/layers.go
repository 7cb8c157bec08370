package archtest

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// platformGuide has the table of the platform's layers.
const platformGuide = "services/README.md"

// productServices are directly above the platform. The rest of pipelines is built on the SDK.
var productServices = []string{"numgen", "naming", "warehouse", "mq", "scheduling", "hosts", "pipelines/api", "traces"}

// upperLayers lists the layers above the platform, from the bottom up. Packages on one line do not import each other.
var upperLayers = [][]string{
	productServices,
	{"manifest/api", "docs"},
	{"client", "internal/filevalue", "portal", "server/consul", "server/internal/format3"},
	{"hosts/appfile", "scheduling/jobfile", "scheduling/cronjob", "pipelines/connector", "pipelines/internal/quota", "pipelines/internal/rawjson"},
	{"hosts/enrol", "pipelines/steps"},
	{"hosts/agent", "hosts/uplink", "pipelines/internal", "pipelines/pipelinefile"},
	{"pipelines", "pipelines/connect"},
	{"manifest", "internal/backup/keyfile"},
	{"internal/backup/extract"},
	{"configs"},
	{"server"},
	{"services/localswitch"},
	{"cmd", "deploy", "examples"},
	{"services/testkit", "test"},
}

// layers maps directories to their rank. A package may import packages of a lower rank.
type layers map[string]int

var codeSpan = regexp.MustCompile("`([^`]+)`")

// readLayers ranks the packages in the table of the platform guide, and then upperLayers.
func readLayers() (layers, error) {
	guide, err := os.ReadFile(filepath.Join(root, platformGuide))
	if err != nil {
		return nil, err
	}

	ranks := layers{}
	for _, row := range slices.Backward(strings.Split(string(guide), "\n")) {
		if !strings.HasPrefix(row, "|") {
			continue
		}
		for _, match := range codeSpan.FindAllStringSubmatch(row, -1) {
			dir, topLevel := strings.CutPrefix(match[1], "/")
			if !topLevel {
				dir = "services/" + dir
			}
			ranks[dir] = len(ranks)
		}
	}

	for _, layer := range upperLayers {
		rank := len(ranks)
		for _, dir := range layer {
			ranks[dir] = rank
		}
	}
	return ranks, nil
}

// entryOf returns the innermost listed directory that contains pkg, or "".
func (l layers) entryOf(pkg string) string {
	for dir := pkg; dir != "."; dir = path.Dir(dir) {
		if _, listed := l[dir]; listed {
			return dir
		}
	}
	return ""
}
