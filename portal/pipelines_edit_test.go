package portal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/portal/portaltest"
)

func TestPipelineIsCreatedFromJSONAndDeletedWithItsEdit(t *testing.T) {
	t.Parallel()
	server := portaltest.Start(t)
	server.Do("PUT", "/v1/mq/topics/orders", "{}")
	server.Do("PUT", "/v1/mq/topics/large", "{}")

	page := server.Open("/portal/pipelines?show=new")
	page.Expect("400") // of the preview, while the text is unfinished
	pastePipeline(page, `{"labels": {"name": "moon"}, "name": "copy", "source": {"topic": "orders"}, "sink": {"topic": "large"}}`)
	page.Click("Review and save …")
	page.Click("Create and start")
	page.WaitText("The pipeline copy was saved.")
	require.Contains(t, server.Do("GET", "/v1/pipelines/copy", ""), "moon")

	page.Go("/portal/pipelines/copy?show=edit")
	pastePipeline(page, "name: copy")
	page.WaitText("Discard …")
	page.Click("Delete …")
	page.Fill("Type copy to confirm", "copy")
	page.Click("Delete")
	page.WaitText("copy is deleted")
	page.Go("/portal/pipelines")
	require.Zero(t, page.LeaveWarnings())
}
