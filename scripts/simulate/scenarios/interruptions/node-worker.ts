/** Runs programs in the `receive` and `handle` handlers of an agent. */

import type { Agent, Context, Message, Node } from '../../../../src/index.ts'
import { Interpreter, type Observer, type Runtime } from './interpreter.ts'
import { Limiter } from './limiter.ts'
import { AGENT, DELAY_MS, ESTIMATE, type JobData, optionsOf, PERMITS } from './program.ts'
import { ListedError } from './service-errors.ts'

export interface WorkerEnvironment {
  readonly concurrency: number
  observe(id: string, data: JobData, signal: AbortSignal): Observer
  sleep(ms: number): Promise<void>
}

export function startWorker(node: Node, { concurrency, observe, sleep }: WorkerEnvironment): Promise<Agent> {
  const limiter = new Limiter(PERMITS.process)
  const handler = ({ id, data }: Message<JobData>, ctx: Context) =>
    new Interpreter(runtimeOf(ctx, sleep, limiter), observe(id, data, ctx.signal)).run(data)
  const options = { concurrency, errors: [ListedError] }
  return node.agent(AGENT, { receive: { received: [handler, options] }, handle: { handled: [handler, options] } })
}

function runtimeOf(ctx: Context, sleep: Runtime['sleep'], limiter: Limiter): Runtime {
  // A listener on `ctx.signal` itself would get a parked handler discarded after a minute, and so hide a deadlock.
  const moved = AbortSignal.any([ctx.signal])
  return {
    step: ({ name }, work, { retries, timeout, uses, undo }) =>
      ctx.step(name, ({ idempotencyKey }) => work(idempotencyKey), {
        retries,
        timeout,
        uses: uses ? ESTIMATE : undefined,
        undo: undo && ((value, { idempotencyKey }) => undo(value, idempotencyKey))
      }),
    wait: (name, names, ms, _, signal) =>
      names.length === 0 ? ctx.sleep(name, ms!, { signal }) : ctx.waitFor(names, { timeout: ms, signal }),
    race: (rivals) => ctx.race(rivals),
    limit: (work) => limiter.run(work, moved),
    child: ({ name }, data) => ctx.child(name, AGENT, data, optionsOf(data.program)),
    progress: (_, token) => ctx.progress(token),
    end: (verdict) => (verdict === 'term' ? ctx.term('given up') : ctx[verdict](DELAY_MS)),
    sleep
  }
}
