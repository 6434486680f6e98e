/** A 2026 server on stdio with the tools that the conformance suite's task scenarios call. */

import { setTimeout as sleep } from 'node:timers/promises'
import { McpServer, type ServerContext } from '@modelcontextprotocol/server'
import { declaresTasksExtension, InMemoryTaskStore, TasksExtension } from '@modelcontextprotocol/server/ext/tasks'
import { serveStdio } from '@modelcontextprotocol/server/stdio'
import * as z from 'zod'

const store = new InMemoryTaskStore()
type Handle = ReturnType<InMemoryTaskStore['handle']>
let cancelled = 0

const text = (value: string) => ({ content: [{ type: 'text' as const, text: value }] })
const question = (message: string) => ({
  method: 'elicitation/create' as const,
  params: { message, requestedSchema: { type: 'object' as const, properties: { name: { type: 'string' as const } } } }
})

function createServer(): McpServer {
  const tasks = new TasksExtension(store, { defaultPollIntervalMs: 100 })
  const server = new McpServer({ name: 'tasks', version: '1.0.0' }, { extensions: [tasks] })
  const start = async (context: ServerContext, work: (task: Handle) => Promise<unknown>): Promise<never> => {
    const created = await tasks.create(context)
    const task = store.handle(created.taskId)
    task.signal.addEventListener('abort', () => cancelled++)
    work(task).catch(() => {})
    return created as never
  }
  const asking = (keys: string[]) => (context: ServerContext) =>
    start(context, async (task) => {
      const answers = await task.requireInput(Object.fromEntries(keys.map((key) => [key, question(key)])))
      await task.complete(text(JSON.stringify(answers)))
    })
  server.registerTool('greet', { inputSchema: z.object({ name: z.string() }) }, ({ name }) => text(`Hello, ${name}!`))
  server.registerTool('cancelled', {}, () => text(String(cancelled)))
  server.registerTool('slow_compute', { inputSchema: z.object({ seconds: z.number() }) }, ({ seconds }, context) => {
    if (!declaresTasksExtension(context)) return text('done')
    return start(context, (task) => sleep(seconds * 1_000, task, task).then(() => task.complete(text('done'))))
  })
  server.registerTool('failing_job', {}, (context) =>
    start(context, (task) => task.complete({ ...text('failed on purpose'), isError: true }))
  )
  server.registerTool('protocol_error_job', {}, (context) =>
    start(context, (task) => task.fail({ code: -32603, message: 'broken on purpose' }))
  )
  server.registerTool('confirm_delete', {}, asking(['confirm']))
  server.registerTool('multi_input', {}, asking(['first', 'second']))
  server.registerTool('test_tool_with_task', {}, (context) => {
    const answer = context.mcpReq.inputResponses?.user_name
    if (answer === undefined)
      return { resultType: 'input_required', inputRequests: { user_name: question('Name?') } } as never
    return start(context, (task) => task.complete(text(JSON.stringify(answer))))
  })
  return server
}

serveStdio(createServer, { legacy: 'reject' })
