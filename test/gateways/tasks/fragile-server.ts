/** A stdio server whose idempotent task asks a question, and then ends the process if that has the given id. */

import { McpServer } from '@modelcontextprotocol/server'
import { InMemoryTaskStore, TasksExtension } from '@modelcontextprotocol/server/ext/tasks'
import { serveStdio } from '@modelcontextprotocol/server/stdio'
import * as z from 'zod'

const store = new InMemoryTaskStore()
const text = (value: string) => ({ content: [{ type: 'text' as const, text: value }] })
const params = { message: 'Sure?', requestedSchema: { type: 'object' as const, properties: {} } }

function createServer(): McpServer {
  const tasks = new TasksExtension(store, { defaultPollIntervalMs: 100 })
  const server = new McpServer({ name: 'fragile', version: '1.0.0' }, { extensions: [tasks] })
  server.registerTool('pid', {}, () => text(String(process.pid)))
  const definition = { inputSchema: z.object({ pid: z.number() }), annotations: { idempotentHint: true } }
  server.registerTool('ask', definition, async ({ pid }, context) => {
    const created = await tasks.create(context)
    const task = store.handle(created.taskId)
    void task
      .requireInput({ confirm: { method: 'elicitation/create', params } })
      .then(() => (pid === process.pid ? process.exit(1) : task.complete(text('survived'))))
    return created as never
  })
  return server
}

serveStdio(createServer, { legacy: 'reject' })
