/** Runs programs in the `receive` and `handle` handlers of an agent. */

import type { Agent, Context, Message, Node } from '../../../../src/index.ts'
import { Interpreter, type Observer, type Runtime } from './interpreter.ts'
import { AGENT, DELAY_MS, type JobData, optionsOf } from './program.ts'

export interface WorkerEnvironment {
  readonly concurrency: number
  observe(id: string, data: JobData, signal: AbortSignal): Observer
  sleep(ms: number): Promise<void>
}

export function startWorker(node: Node, { concurrency, observe, sleep }: WorkerEnvironment): Promise<Agent> {
  const handler = ({ id, data }: Message<JobData>, ctx: Context) =>
    new Interpreter(runtimeOf(ctx, sleep), observe(id, data, ctx.signal)).run(data)
  const options = { concurrency }
  return node.agent(AGENT, { receive: { received: [handler, options] }, handle: { handled: [handler, options] } })
}

function runtimeOf(ctx: Context, sleep: Runtime['sleep']): Runtime {
  return {
    step: ({ name }, work, { retries, timeout, undo }) =>
      ctx.step(name, ({ idempotencyKey }) => work(idempotencyKey), {
        retries,
        timeout,
        undo: undo && ((value, { idempotencyKey }) => undo(value, idempotencyKey))
      }),
    wait: (name, names, ms) => (names.length === 0 ? ctx.sleep(name, ms!) : ctx.waitFor(names, { timeout: ms })),
    child: ({ name }, data) => ctx.child(name, AGENT, data, optionsOf(data.program)),
    progress: (_, token) => ctx.progress(token),
    end: (verdict) => (verdict === 'term' ? ctx.term('given up') : ctx[verdict](DELAY_MS)),
    sleep
  }
}
