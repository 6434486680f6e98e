/** A 2025 server on stdio whose tool runs only as a task, and asks one question. */

import { InMemoryTaskMessageQueue, InMemoryTaskStore } from '@modelcontextprotocol/sdk/experimental/tasks'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { StdioServerTransport } from '@modelcontextprotocol/sdk/server/stdio.js'
import { type CallToolResult, ElicitResultSchema } from '@modelcontextprotocol/sdk/types.js'

const capabilities = { tasks: { cancel: {}, requests: { tools: { call: {} } } } }
const server = new McpServer(
  { name: 'legacy', version: '1.0.0' },
  { capabilities, taskStore: new InMemoryTaskStore(), taskMessageQueue: new InMemoryTaskMessageQueue() }
)
const params = { message: 'Name?', requestedSchema: { type: 'object', properties: {} } } as const
server.experimental.tasks.registerToolTask(
  'ask',
  { inputSchema: {}, execution: { taskSupport: 'required' } },
  {
    createTask: async (_, { taskStore, sendRequest }) => {
      const task = await taskStore.createTask({ pollInterval: 100 })
      const { taskId } = task
      void sendRequest({ method: 'elicitation/create', params }, ElicitResultSchema, {
        relatedTask: { taskId }
      } as object).then((answer) =>
        taskStore.storeTaskResult(taskId, 'completed', { content: [{ type: 'text', text: JSON.stringify(answer) }] })
      )
      return { task }
    },
    getTask: (_, { taskStore, taskId }) => taskStore.getTask(taskId),
    getTaskResult: (_, { taskStore, taskId }) => taskStore.getTaskResult(taskId) as Promise<CallToolResult>
  }
)
await server.connect(new StdioServerTransport())
process.stdin.on('end', () => process.exit())
