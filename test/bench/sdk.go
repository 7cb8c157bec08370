package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
)

func (s *settings) measurePythonSDK(ctx context.Context) error {
	const dir, script = "client/python", `PYTHONPATH=src python3 -B bench.py "$1"`
	if err := s.runSDKBenchmark(ctx, "Python", dir, script); err != nil {
		return err
	}
	return s.runSDKBenchmark(ctx, "Python with asyncio", dir, script+" --asyncio")
}

func (s *settings) measureTypeScriptSDK(ctx context.Context) error {
	return s.runSDKBenchmark(ctx, "TypeScript", "client/typescript",
		`{ npm ci --ignore-scripts --silent && npm run --silent build; } >&2 && node bench.mjs "$1"`)
}

// runSDKBenchmark runs an SDK's own benchmark against a LocalSwitch, whose URL is the script's argument.
func (s *settings) runSDKBenchmark(ctx context.Context, language, dir, script string) error {
	neko, err := s.startCluster(ctx, "sdk-"+language, 0)
	if err != nil {
		return err
	}
	defer neko.close()

	cmd := exec.CommandContext(ctx, "sh", "-c", script, "sh", "http://"+neko.httpAddrs()[0])
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("%s in %s: %w", script, dir, err)
	}

	type cost struct {
		PerSecond float64 `json:"per_second"`
		CPUMicros float64 `json:"cpu_us"`
	}
	var results map[string]struct{ SDK, Plain cost }
	if err := json.Unmarshal(out, &results); err != nil {
		return err
	}

	fmt.Printf("\n## %s: the SDK beside a hand-written keep-alive HTTP loop (LocalSwitch)\n\n", language)
	fmt.Println("| operation | SDK ops/s | loop ops/s | ratio | SDK client µs | loop client µs | ratio |\n|---|---|---|---|---|---|---|")
	for _, operation := range []string{"get", "publish", "consume"} {
		sdk, plain := results[operation].SDK, results[operation].Plain
		if sdk.PerSecond == 0 || plain.PerSecond == 0 {
			return fmt.Errorf("no result for %s in %s", operation, out)
		}
		fmt.Printf("| %s | %.0f | %.0f | %.2f | %.0f | %.0f | %.2f |\n", operation,
			sdk.PerSecond, plain.PerSecond, sdk.PerSecond/plain.PerSecond, sdk.CPUMicros, plain.CPUMicros, sdk.CPUMicros/plain.CPUMicros)
	}
	return nil
}
