package workloads_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/longpoll"
	"nekoq/scheduling"
	"nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/testkit/wait"
)

func TestJobLogTailSkipsNothingThatIsWrittenLater(t *testing.T) {
	w, begin := startJobs(t, longLeases), filepath.Join(t.TempDir(), "begin")
	w.set("late", shell("until [ -e '"+begin+"' ]; do sleep 0.01; done; echo first; sleep 0.1; echo second"))
	run := call(w, &api.RunJob, &api.RunJobRequest{Job: "late"})

	lines, err := server.Find[*scheduling.Service](w.node.App).FollowLog(t.Context(), &api.LogRequest{Run: run.ID, Tail: 1})
	require.NoError(t, err)
	once, cancel := longpoll.WithWait(t.Context(), 0)
	defer cancel()
	_, err = lines.Next(once)
	require.Error(t, err, "the log is still empty")

	require.NoError(t, os.WriteFile(begin, nil, 0o600))
	w.ended(run.ID)
	line, err := lines.Next(wait.Context(t))
	require.NoError(t, err)
	require.Contains(t, line.Text, "first")
}
