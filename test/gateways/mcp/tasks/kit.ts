import { TasksClientExtension } from '@modelcontextprotocol/client/ext/tasks'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import type { Transport } from '@modelcontextprotocol/sdk/shared/transport.js'
import { CallToolResultSchema, CreateTaskResultSchema, ElicitRequestSchema } from '@modelcontextprotocol/sdk/types.js'
import type { Node } from '../../../../src/index.ts'
import { INFO, MODERN, type Scope, stdioServer } from '../kit.ts'

export const TASK_FIXTURE = stdioServer(new URL('./fixture-tasks.ts', import.meta.url))
const ANSWER = { action: 'accept', content: { name: 'Ada', interpretation: 'snake' } } as const

/** The official 2025 client. It answers every question with `ANSWER`. */
export async function legacyClient(scope: Scope, to: URL | Transport, token?: string) {
  const client = scope.adopt(new Client(INFO, { capabilities: { elicitation: {} } }), (each) => each.close())
  client.setRequestHandler(ElicitRequestSchema, () => ANSWER)
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
  const transport = to instanceof URL ? new StreamableHTTPClientTransport(to, { requestInit: { headers } }) : to
  await client.connect(transport as Transport)
  const { tasks } = client.experimental
  const start = async (name: string, args: object = {}, task: object = {}): Promise<string> => {
    const params = { name, arguments: { ...args }, task }
    return (await client.request({ method: 'tools/call', params }, CreateTaskResultSchema)).task.taskId
  }
  return { client, tasks, start, result: (id: string) => tasks.getTaskResult(id, CallToolResultSchema) }
}

/** The official 2026 client with the tasks extension. */
export async function modernClient(scope: Scope, node: Node, token?: string) {
  const tasks = new TasksClientExtension()
  const client = await scope.client(node, { ...MODERN, capabilities: { elicitation: {} }, extensions: [tasks] }, token)
  const start = async (name: string, args: object = {}): Promise<string> => {
    const outcome = await tasks.callTool({ name, arguments: { ...args } })
    if (outcome.kind !== 'task') throw new Error(`Not a task: ${JSON.stringify(outcome)}`)
    return outcome.task.taskId
  }
  const finish = (id: string) =>
    tasks.waitFor(id, {
      pollIntervalMs: 50,
      onUpdate: async (task) => {
        if (task.status !== 'input_required') return
        await tasks.update(id, Object.fromEntries(Object.keys(task.inputRequests).map((key) => [key, ANSWER])))
      }
    })
  return { client, tasks, start, finish }
}
