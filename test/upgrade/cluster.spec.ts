import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { LATEST_RELEASE, releaseRoot } from '../../scripts/release.ts'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'
import { numbers } from '../kit/numbers.ts'
import { needs } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { until } from '../kit/until.ts'
import type { VoterSettings } from './voter-process.ts'

const VOTERS = numbers(3)
const COUNT = 4
const WAIT = { timeout: 120_000 }
const READERS = ['queue', ...VOTERS.flatMap((i) => [`replicated-${i}`, `durable-${i}`])]

/** Each id names a job, a replicated publication and a durable publication. */
const idsOf = (phase: string): string[] => VOTERS.flatMap((i) => numbers(COUNT).map((n) => `${phase}-${i}-${n}`))
const receiptsOf = (ids: string[]): string[] => ids.flatMap((id) => READERS.map((reader) => `${reader} ${id}`))

/** Three processes of `voter-process.ts`. Disposal kills them. */
class Voters implements AsyncDisposable {
  readonly #lines: string[] = []
  readonly #children: ChildProcess[]
  readonly #closed: Promise<unknown[]>[]

  constructor(settingsOf: (index: number) => VoterSettings) {
    const program = new URL('./voter-process.ts', import.meta.url)
    this.#children = VOTERS.map((i) =>
      fork(program, [JSON.stringify(settingsOf(i))], { stdio: ['ignore', 'pipe', 'inherit', 'ipc'] })
    )
    this.#closed = this.#children.map((child) => once(child, 'close'))
    for (const { stdout } of this.#children) createInterface(stdout!).on('line', (line) => this.#lines.push(line))
  }

  get effects(): string[] {
    return this.#lines.filter((line) => !/^(ready|done|holding)\b/.test(line))
  }

  /** Waits until each line has been printed `times` times. */
  async printed(lines: string[], times = 1): Promise<void> {
    for (const wanted of lines) {
      const isPrinted = (): boolean => {
        assert.deepEqual(
          this.#children.map(({ exitCode }) => exitCode),
          [null, null, null]
        )
        return this.#lines.filter((line) => line === wanted).length >= times
      }
      await until(`"${wanted}"`, isPrinted, WAIT.timeout)
    }
  }

  run(phase: string): Promise<void> {
    for (const child of this.#children) child.send(phase)
    return this.printed([`done ${phase}`], VOTERS.length)
  }

  async stop(): Promise<void> {
    for (const child of this.#children) child.kill('SIGTERM')
    for (const closed of this.#closed) assert.deepEqual(await closed, [0, null])
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#children) child.kill('SIGKILL')
    await Promise.all(this.#closed)
  }
}

needs('git', 'tar').describe('three voters of the latest release with work in flight [slow]', () => {
  it('are stopped, start on this version, and finish every job and publication once', async function () {
    this.timeout(600_000)
    await using folder = await temporaryFolder()
    const bootstrap: string[] = []
    for (const _ of VOTERS) bootstrap.push(`127.0.0.1:${await freePort()}`)
    const start = (root: string): Voters =>
      new Voters((index) => {
        const place = { dataDir: join(folder.path, String(index)), listen: [bootstrap[index]!], bootstrap }
        const options = { ...place, controlPlane: { expect: VOTERS.length }, logger: false as const }
        return { root, index, options, count: COUNT, interrupts: root !== ROOT }
      })
    const [early, late] = [idsOf('early'), idsOf('late')]
    const firstSteps = (ids: string[]) => ids.map((id) => `${id} first`)

    // The early publications are handled, and the early jobs wait. All late work is held in a handler or queued.
    await using released = start(releaseRoot(LATEST_RELEASE))
    await released.printed(['ready'], VOTERS.length)
    await released.run('early')
    await released.printed([...receiptsOf(early), ...firstSteps(early)])
    // Voters that stop together have no majority to save a position, and would repeat what they have just handled.
    await released.run('save')
    await released.run('late')
    await released.printed([...late, ...READERS].map((what) => `holding ${what}`))
    await released.stop()

    await using upgraded = start(ROOT)
    await upgraded.printed(['ready'], VOTERS.length)
    await using client = await createNode({ bootstrap, logger: false })
    for (const id of early) await client.jobs.notify('worker', id, 'go', null, WAIT)
    for (const id of [...early, ...late]) assert.equal(await client.jobs.result('worker', id, WAIT), 'old', id)
    // Publications that follow the upgrade would arrive behind any repeated ones.
    await upgraded.run('after')
    const after = idsOf('after')
    const all = [...early, ...late, ...after]
    const expected = [...receiptsOf(all), ...firstSteps(all), ...all.map((id) => `${id} second`)]
    await upgraded.printed(expected.filter((effect) => !released.effects.includes(effect)))
    assert.deepEqual(await Array.fromAsync(client.deadLetters.list()), [])
    await client.stop()
    await upgraded.stop()
    assert.deepEqual([...released.effects, ...upgraded.effects].sort(), expected.sort())
  })
})
