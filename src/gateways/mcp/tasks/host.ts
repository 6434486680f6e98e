/** The hosting node's side of tasks. */

import type { Tool } from '@modelcontextprotocol/client'
import * as v from 'valibot'
import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { describeThrown, MeshError, propertyOf } from '../../../../protocols/errors.ts'
import type { CallContext } from '../../../agent/handlers/context.ts'
import type { Context, RequestHandler } from '../../../agent/types.ts'
import type { Upstream } from '../host/upstream.ts'
import { keepDigits } from '../large-integers.ts'
import type { HostedServer } from '../relay/hosted-server.ts'
import type { HostedSession } from '../relay/hosted-session.ts'
import { TASK_MESSAGE, TASKS_EXTENSION, type TaskAnswers, type TaskStart } from './frames.ts'
import { HostedTask } from './hosted-task.ts'

const object = v.looseObject({})
/** An answer becomes a JSON-RPC response, so other fields, such as `method`, are dropped. */
const answer = v.union([v.object({ result: v.unknown() }), v.object({ error: v.unknown() })])
const taskMessage = v.pipe(
  v.string(),
  v.parseJson({ reviver: keepDigits }),
  v.union([
    v.object({ params: object, capabilities: v.optional(object), ttl: v.number() }),
    v.object({ run: v.string(), answers: v.record(v.string(), answer) })
  ])
)

/** By server, because a change of the server's tools replaces the handlers while tasks run. */
const runningTasks = new WeakMap<object, Map<string, HostedTask>>()

/** A 2026 server decides per call, so any of its tools may become a task. */
export function advertisingTasks(tool: Tool, { isModern, client }: Upstream): Tool {
  const hasTasks = isModern && client.getServerCapabilities()?.extensions?.[TASKS_EXTENSION]
  return hasTasks ? { ...tool, execution: { taskSupport: 'optional' } } : tool
}

/** Throws `ERR_VALIDATION` unless the data is the JSON text of a task's start or of answers to its questions. */
export function parseTaskMessage({ type, data }: Pick<Message, 'type' | 'data'>): TaskStart | TaskAnswers {
  const parsed = v.safeParse(taskMessage, data)
  if (!parsed.success) throw new MeshError('ERR_VALIDATION', `The data of "${type}" is not a task message.`)
  return parsed.output as TaskStart | TaskAnswers
}

/** Serves the messages of tasks, and leaves all others to `handler`. */
export function withTasks(
  handler: RequestHandler,
  tool: Tool,
  server: HostedServer,
  shared: HostedSession
): RequestHandler {
  const tasks = runningTasks.get(server) ?? new Map<string, HostedTask>()
  runningTasks.set(server, tasks)
  async function* run(message: Message, start: TaskStart, context: Context): AsyncGenerator<string> {
    const { signal, attempt } = context
    using lease = await server.lease(message, signal, shared)
    using _ = lease.session.upstream.hold()
    const ended = new AbortController()
    const task = new HostedTask(lease.session, tool, AbortSignal.any([signal, ended.signal]), attempt)
    tasks.set(task.id, task)
    try {
      // The access rules have judged the message's type, so only that tool may run.
      yield* task.frames({ ...start, params: { ...start.params, name: tool.name } })
    } catch (error) {
      await server.rethrow(lease.session, error).catch((cause: unknown) => failTurn(context, cause))
    } finally {
      tasks.delete(task.id)
      ended.abort()
    }
  }
  return (message, context) => {
    if (message.extensions?.[TASK_MESSAGE] !== true) {
      const reply = handler(message, context)
      return reply instanceof Promise ? reply.catch((error: unknown) => failTurn(context, error)) : reply
    }
    const output = parseTaskMessage(message)
    if ('params' in output) return run(message, output, context)
    return tasks.get(output.run)?.answer(output.answers)
  }
}

/** Rethrows the error. For the turn of a replicated task, a lost server counts as a lost worker. */
function failTurn(context: Context, error: unknown): never {
  const { call } = context as CallContext
  if (call.job !== undefined && call.stream && propertyOf(error, 'code') === 'ERR_LINK_CLOSED')
    call.fail(new MeshError('ERR_WORKER_LOST', describeThrown(error)))
  throw error
}
