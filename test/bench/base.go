package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/test/release"
)

// The parts and flags that a comparison with -base honours.
var (
	baseParts = slices.Concat(baseServerParts, basePipelineParts)
	baseFlags = []string{"parts", "match", "clients", "nodes", "rounds", "duration", "etcd", "rows", "messages"}

	baseServerParts = []string{"clients", "delivery", "kv", "etcd", "ids", "mq"}
	// basePipelineParts always run their peers, so they need a separate run without -only.
	basePipelineParts = []string{"pipeline-file", "pipeline-queue", "pipeline-changes", "pipeline-replica", "pipeline-copy"}
)

func (s *settings) selected(parts []string) []string {
	return slices.DeleteFunc(slices.Clone(parts), func(p string) bool { return !s.parts[p] })
}

// cost is the CPU time of server and client for one operation, in microseconds. For a part that prints
// only rates it is the inverse of the rate, which is equivalent on an otherwise idle machine.
type cost struct {
	label  string // part, operation and number of clients
	micros float64
}

// build holds the paths of the load generator and the server that were built from one commit.
type build struct{ name, bench, nekoq string }

// compareWithBase compares the working tree with the commit given by -base. The two alternate, each with
// its own load generator and server, so that changes in the client's cost are measured too.
func (s *settings) compareWithBase(ctx context.Context) error {
	if err := s.findEtcd(ctx); err != nil { // older load generators require etcd for every part
		return err
	}

	tree := filepath.Join(s.dir, "base")
	if err := os.Mkdir(tree, 0o700); err != nil {
		return err
	}
	if err := release.Extract(ctx, ".", s.base, tree); err != nil {
		return err
	}

	if _, err := os.Stat(filepath.Join(tree, "pipelines")); err != nil {
		for _, part := range s.selected(basePipelineParts) {
			fmt.Fprintf(os.Stderr, "%s has no pipelines: leaving out the part %s\n", s.base, part)
			delete(s.parts, part)
		}
	}

	if _, err := os.Stat(filepath.Join(tree, "test/bench/delivery.go")); err != nil && s.parts["delivery"] {
		fmt.Fprintf(os.Stderr, "%s has no part delivery: leaving it out; give its binary to -nekoq instead\n", s.base)
		delete(s.parts, "delivery")
	}

	old, err := buildTree(ctx, "base", tree, s.dir)
	if err != nil {
		return err
	}
	current, err := buildTree(ctx, "now", ".", s.dir)
	if err != nil {
		return err
	}

	costs := map[string]map[string][]float64{} // operation → side → microseconds
	var order []string
	for round := range s.rounds {
		for _, b := range []build{current, old} {
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, s.rounds, b.name)
			found, err := s.runBuild(ctx, b)
			if err != nil {
				return err
			}
			for _, c := range found {
				if costs[c.label] == nil {
					costs[c.label] = map[string][]float64{}
					order = append(order, c.label)
				}
				costs[c.label][b.name] = append(costs[c.label][b.name], c.micros)
			}
		}
	}

	fmt.Printf("\nProcessor time of server and client for each operation, µs, medians of %d runs; base is %s\n\n", s.rounds, s.base)
	fmt.Printf("| %-78s | %8s | %8s | %8s |\n|---|---|---|---|\n", "operation", "now", "base", "now/base")
	for _, label := range order {
		a, b := medianOf(costs[label]["now"]), medianOf(costs[label]["base"])
		if a > 0 && b > 0 {
			fmt.Printf("| %-78s | %8.1f | %8.1f | %8.2f |\n", label, a, b, a/b)
		}
	}
	return nil
}

func buildTree(ctx context.Context, name, tree, outDir string) (build, error) {
	b := build{name: name, bench: filepath.Join(outDir, name+"-bench"), nekoq: filepath.Join(outDir, name+"-nekoq")}
	benchPackage := "./test/bench"
	if _, err := os.Stat(filepath.Join(tree, benchPackage)); err != nil {
		benchPackage = "./services/testkit/bench" // in release 8969f98 and before
	}

	for out, pkg := range map[string]string{b.bench: benchPackage, b.nekoq: "./cmd/nekoq"} {
		cmd := exec.CommandContext(ctx, "go", "build", "-o", out, pkg)
		cmd.Dir, cmd.Stderr = tree, os.Stderr
		if err := cmd.Run(); err != nil {
			return b, fmt.Errorf("build %s of %s: %w", pkg, name, err)
		}
	}
	return b, nil
}

// runBuild runs one round of b's load generator against b's server.
func (s *settings) runBuild(ctx context.Context, b build) ([]cost, error) {
	args := []string{
		"-nekoq", b.nekoq, "-rounds", "1", "-duration", s.duration.String(), "-etcd",
		s.etcd, "-clients", joinNumbers(s.clients), "-nodes", joinNumbers(s.nodes), "-messages", strconv.Itoa(s.messageCount),
	}
	if s.match != nil {
		args = append(args, "-match", s.match.String())
	}

	var runs [][]string
	if parts := s.selected(baseServerParts); len(parts) > 0 {
		runs = append(runs, []string{"-only", "nekoq", "-parts", strings.Join(parts, ",")})
	}
	if parts := s.selected(basePipelineParts); len(parts) > 0 {
		runs = append(runs, []string{"-rows", strconv.Itoa(s.rows), "-parts", strings.Join(parts, ",")})
	}

	var out bytes.Buffer
	for _, selection := range runs {
		cmd := exec.CommandContext(ctx, b.bench, slices.Concat(args, selection)...)
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, 10*time.Second
		if err := cmd.Run(); err != nil {
			return nil, fmt.Errorf("the benchmark of %s: %w: %s", b.name, err, out.Bytes())
		}
	}
	return parseCosts(out.String()), nil
}

func joinNumbers(list []int) string {
	text := make([]string, len(list))
	for i, n := range list {
		text[i] = strconv.Itoa(n)
	}
	return strings.Join(text, ",")
}

// parseCosts extracts NekoQ's costs from a load generator's output. It reads the comparison tables (see
// printHeader), the table of IDs and those of pipelines.
func parseCosts(out string) (all []cost) {
	part, pipeline := "", ""
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if title, ok := strings.CutPrefix(line, "## "); ok {
			name, rest, _ := strings.Cut(title, ", ")
			nodes, _, _ := strings.Cut(rest, ",")
			nodes, _, _ = strings.Cut(nodes, ";")
			part, pipeline = name+", "+nodes, ""
			if name, _, ok := strings.Cut(title, ": CPU time in µs for each of"); ok {
				pipeline = name
			}
			continue
		}

		cells := strings.Split(strings.Trim(line, "| "), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if len(cells) >= 8 && cells[2] == "nekoq" {
			server, err1 := strconv.ParseFloat(cells[6], 64)
			client, err2 := strconv.ParseFloat(cells[7], 64)
			if err1 == nil && err2 == nil {
				all = append(all, cost{part + ": " + cells[0] + ", " + cells[1] + " clients", server + client})
			}
			continue
		}

		words := strings.Fields(line)
		if pipeline != "" && len(words) == 6 && words[0] == "nekoq" {
			micros := func(i int) float64 { n, _ := strconv.ParseFloat(words[i], 64); return n }
			all = append(all, cost{pipeline + ": node and runtime", micros(3) + micros(4)})
			if micros(1) > 0 {
				all = append(all, cost{pipeline + ": with the databases", micros(5)})
			}
		}
		if strings.HasPrefix(part, "ids") && len(words) == 5 {
			if rate, err := strconv.ParseFloat(words[1], 64); err == nil && rate > 0 {
				all = append(all, cost{part + ": " + words[0] + ", one at a time", 1e6 / rate})
			}
		}
	}
	return all
}

func medianOf(list []float64) float64 {
	if len(list) == 0 {
		return 0
	}
	sorted := slices.SortedFunc(slices.Values(list), cmp.Compare[float64])
	return sorted[len(sorted)/2]
}
