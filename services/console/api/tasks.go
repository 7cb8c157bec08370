package api

import (
	"nekoq/services/console"
	"nekoq/services/operation"
)

// The operations on background tasks.
var (
	ListTasks = operation.Call[console.TasksRequest, console.TaskList]{
		Name: "system.tasks", Method: 0x0042, Route: "GET /v1/system/tasks", Summary: "List running and recent background tasks", InMaintenance: true,
		Text: "A request to a long-running operation with the header Prefer: respond-async creates a task and returns immediately. " +
			"Without read system/tasks, the list has only the caller's own tasks.",
		Needs: operation.LoggedIn[console.TasksRequest],
	}
	GetTask = operation.Call[console.TaskRequest, console.Task]{
		Name: "system.task", Method: 0x0043, Route: "GET /v1/system/tasks/{id}", Summary: "Get a task's progress and result", InMaintenance: true,
		Text: "Works on any node. Another user's task requires read system/tasks.", Needs: operation.LoggedIn[console.TaskRequest],
	}
	CancelTask = operation.Call[console.TaskRequest, console.Task]{
		Name: "system.task_cancel", Method: 0x0044, Effect: operation.Repeat, Route: "DELETE /v1/system/tasks/{id}", Summary: "Cancel a task",
		InMaintenance: true,
		Text:          "Work that is already done is not undone. Another user's task requires write system/tasks.",
		Needs:         operation.LoggedIn[console.TaskRequest],
	}
)
