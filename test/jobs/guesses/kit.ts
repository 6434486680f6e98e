/** Runs one handler in each setting that may change what its worker guesses about it. The result must be the same. */

import pTimeout from 'p-timeout'
import { collect, progressOf } from '../kit.ts'
import { waitsMesh } from '../waits/kit.ts'

interface Setting {
  readonly kind?: 'handle'
  readonly delivery?: 'exactly-once'
  /** The whole handler runs inside one outer step. */
  readonly isNested?: boolean
  /** The worker discards the handler whenever its job parks. */
  readonly replays?: boolean
  /** Each `pass()` ends with a deployment to the other worker. */
  readonly deploys?: boolean
}

type Settings = Record<string, Setting>

const OTHER_KINDS: Settings = {
  'kept, handle [slow]': { kind: 'handle' },
  'kept, exactly-once [slow]': { delivery: 'exactly-once' },
  'kept, nested [slow]': { isNested: true }
}

export const KEPT: Settings = { kept: {}, ...OTHER_KINDS }

export const REPLAYED: Settings = {
  deployed: { deploys: true },
  'deployed, handle [slow]': { deploys: true, kind: 'handle' },
  'deployed, exactly-once [slow]': { deploys: true, delivery: 'exactly-once' },
  'deployed, nested [slow]': { deploys: true, isNested: true },
  'discarded [slow]': { replays: true }
}

/** A deployed handler is also kept between its deployments, so that one setting is enough for the fast tier. */
export const ALL: Settings = { 'kept [slow]': {}, ...OTHER_KINDS, ...REPLAYED }

export async function guessMesh({ kind, delivery, isNested, replays, deploys }: Setting = {}) {
  const failures: Record<string, number> = {}
  const kit = await waitsMesh(failures, kind, { workers: deploys ? 2 : 1, replays })
  const { mesh } = kit
  let runs = 0
  const wrap = (handler) => (ctx, calls) => {
    runs++
    return isNested ? ctx.step('outer', () => handler(ctx, calls)) : handler(ctx, calls)
  }
  const customTimers = {
    setTimeout(callback, ms) {
      const timer = { isCleared: false }
      void mesh.sleep(ms).then(() => timer.isCleared || callback())
      return timer
    },
    clearTimeout: (timer) => timer && (timer.isCleared = true)
  }
  return {
    ...kit,
    failures,
    /** How often the handler has been called. */
    runs: () => runs,
    /** Plain I/O, such as opening a connection, which no step stores. */
    io: (ms: number) => mesh.sleep(ms),
    /** `p-timeout` in virtual time. It resolves with undefined at the timeout. */
    within: (promise, milliseconds: number) => pTimeout(promise, { milliseconds, customTimers, message: false }),
    start: (handler, options = {}, handlerOptions = {}) =>
      kit.start(wrap(handler), { delivery, ...options }, { delivery, ...handlerOptions }),
    deploy: (handler?, options = {}) => kit.deploy(handler && wrap(handler), { delivery, ...options }),
    /** Submits a further job. */
    submit: (id: string, options = {}) =>
      kit.front.send('worker', null, { durable: 'replicated', type: 'work', delivery, id, ...options }),
    async pass(ms: number) {
      await mesh.advance(ms)
      if (deploys) await kit.deploy()
    },
    progress: async () => progressOf(await mesh.run(collect(kit.jobs.watch('worker', 'job')))),
    dropped: () =>
      kit
        .eventsOf('job-result-dropped')
        .map(({ message }) => message)
        .join('\n')
  }
}

export type GuessMesh = Awaited<ReturnType<typeof guessMesh>>

/** Declares the test once for each setting. */
export function inEach(settings: Settings, title: string, test: (kit: GuessMesh) => Promise<void>): void {
  for (const [name, setting] of Object.entries(settings)) {
    it(`${title}: ${name}`, async () => {
      await using kit = await guessMesh(setting)
      await test(kit)
    })
  }
}
