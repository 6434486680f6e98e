import { replayMesh } from '../replay/kit.ts'

export const HOUR = 3_600_000

/** `replayMesh`, with the calls that concern the waits of its job. */
export async function waitsMesh(...args: Parameters<typeof replayMesh>) {
  const kit = await replayMesh(...args)
  const { jobs, until, record } = kit
  return {
    ...kit,
    notify: (name: string, data?: unknown, options?) => jobs.notify('worker', 'job', name, data, options),
    /** Resolves with the record once the job has left its worker to wait. */
    async parked() {
      await until(async () => {
        const { state, waitingFor } = await record()
        return state === 'scheduled' && waitingFor !== undefined
      })
      return record()
    },
    cancel: () => jobs.cancel('worker', 'job'),
    failure: () => kit.result().then(JSON.stringify, ({ code, message }) => ({ code, message }))
  }
}

/** Declares a test twice: a parked job continues in its kept handler, or is replayed. */
export function bothWays(title: string, test: (way: { replays: boolean }) => Promise<void>): void {
  for (const replays of [false, true]) it(`${title} (${replays ? 'replayed' : 'kept'})`, () => test({ replays }))
}
