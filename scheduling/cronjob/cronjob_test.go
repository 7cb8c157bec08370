package cronjob_test

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/api"
	"nekoq/scheduling/cronjob"
	"nekoq/scheduling/crontab"
	"nekoq/services/operation"
)

const manifests = `apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
  namespace: shop
  uid: abc
  labels: {team: sales, app.kubernetes.io/name: report}
spec:
  schedule: "0 3 */2 * mon"
  timeZone: Europe/Berlin
  concurrencyPolicy: Replace
  startingDeadlineSeconds: 200
  successfulJobsHistoryLimit: 3
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      activeDeadlineSeconds: 600
      template:
        spec:
          restartPolicy: Never
          containers:
          - name: main
            image: busybox
            workingDir: /
            resources: {}
            env: [{name: A, value: "it's"}, {name: B, value: "$(A) $(C)"}]
            command: [sh, -c, 'pwd; printf "<%s>" "$@"', sh]
            args: ["$(B)!", "$$(A)", "", "$HOME"]
          - {name: sidecar, image: proxy}
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: settings}}
- {apiVersion: batch/v1, kind: CronJob, metadata: {name: odd}, spec: {schedule: "0 25 * * *"}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: report}
  spec:
    schedule: CRON_TZ=Asia/Tokyo @daily
    jobTemplate: {spec: {template: {spec: {containers: [{image: tool, args: ["{{x}}"]}]}}}}
`

func TestParse(t *testing.T) {
	require.True(t, cronjob.IsManifest([]byte(manifests)))
	require.False(t, cronjob.IsManifest([]byte(`@daily curl -d '{"apiVersion": 1}' example.com`)))
	result, err := cronjob.Parse([]byte(manifests), crontab.Options{Queue: "cron"})
	require.NoError(t, err)
	require.Len(t, result.Jobs, 2)
	require.Equal(t, []int{0}, result.Suspended)

	first, second := result.Jobs[0], result.Jobs[1]
	require.Equal(t, api.NamedSpec{Name: "report", JobSpec: api.JobSpec{
		Labels:      map[string]string{"team": "sales", "cronjob-namespace": "shop"},
		Schedule:    &api.Schedule{Cron: "0 3 1-31/2 * mon", Zone: "Europe/Berlin"},
		Target:      first.Target,
		Concurrency: api.Replace,
		StartWithin: operation.Duration(200 * time.Second),
		Timeout:     operation.Duration(10 * time.Minute),
		KeepRuns:    3,
	}}, first)
	sh := exec.Command("sh")
	sh.Stdin = strings.NewReader(first.Target.Worker.Input)
	out, err := sh.Output()
	require.NoError(t, err)
	require.Equal(t, "/\n<it's $(C)!><$(A)><><$HOME>", string(out))

	require.Equal(t, "report.default", second.Name)
	require.Equal(t, &api.Schedule{Cron: "@daily", Zone: "Asia/Tokyo"}, second.Schedule)
	require.Equal(t, api.Allow, second.Concurrency)
	require.Equal(t, api.NoTimeout, second.Timeout)
	require.Equal(t, 6, second.Retry.Most)
	require.Equal(t, `exec docker run --rm 'tool' '{{"{{"}}x}}' </dev/null`+"\n", second.Target.Worker.Input)

	const containers = "spec.jobTemplate.spec.template.spec.containers"
	require.Len(t, result.Notes, 4)
	require.Equal(t, "line 1: CronJob report: not imported: metadata.labels.app.kubernetes.io/name, "+containers+"[0].image, "+containers+"[1]", result.Notes[0])
	require.Contains(t, result.Notes[1], "ConfigMap settings was skipped")
	require.Contains(t, result.Notes[2], `odd was skipped: spec.schedule in line 36: cron: "25"`)
	require.Contains(t, result.Notes[3], "docker run")

	require.NoError(t, result.Reconcile([]api.Job{{Name: "report"}, {Name: second.Name, JobSpec: second.JobSpec}}))
	require.Equal(t, "report.shop", result.Jobs[0].Name, "the job of that name is not from this CronJob")
	require.Equal(t, "report.default", result.Jobs[1].Name)
}

func TestDeadlineOfZeroIsNotAbsent(t *testing.T) {
	text := strings.Replace(manifests, "startingDeadlineSeconds: 200", "startingDeadlineSeconds: 0", 1)
	result, err := cronjob.Parse([]byte(text), crontab.Options{Queue: "cron"})
	require.NoError(t, err)

	require.Equal(t, operation.Duration(time.Second), result.Jobs[0].StartWithin)
	require.Contains(t, result.Notes[0], "spec.startingDeadlineSeconds is raised to the minimum of 1")
	require.Zero(t, result.Jobs[1].StartWithin)
}
