import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { until } from '../kit/until.ts'
import { Client } from './agent-backend/client.ts'
import { Deployment, TOKENS } from './agent-backend/deployment.ts'
import { Load } from './agent-backend/load.ts'
import { answerTo, Model } from './agent-backend/model.ts'
import { assertClientsRefused, assertRolesRefused } from './agent-backend/refusals.ts'

const TIMEOUT_MS = 480_000

describe('examples/agent-backend', () => {
  it('has the rules and settings with which the security guide begins', () => {
    const [, rules, settings] = fences(readRepositoryFile('docs/security.md'))
    for (const [shown, file] of [
      [rules!, 'roles.yaml'],
      [settings!, 'web.yaml']
    ] as const) {
      const actual = readRepositoryFile(`examples/agent-backend/${file}`)
      for (const line of shown.text.split('\n')) assert(actual.includes(line.replace(/( })? *(#.*)?$/, '')), line)
    }
  })

  it('loses nothing while every process is replaced under load, and keeps each role to its part [slow]', async function () {
    this.timeout(TIMEOUT_MS + 60_000)
    await using model = await Model.start()
    await using mesh = await Deployment.create(model)
    const ended = new AbortController()
    const signal = AbortSignal.any([ended.signal, AbortSignal.timeout(TIMEOUT_MS)])
    const app = new Client(TOKENS.app, () => mesh.endpoints, signal)
    const reviewer = new Client(TOKENS.reviewer, () => mesh.endpoints, signal)
    const load = new Load(app)
    /** Submissions are repeated for as long as the test runs, so a wait has no shorter limit either. */
    const waitFor = (what: string, condition: () => boolean): Promise<void> =>
      until(what, () => (signal.aborted ? assert.fail(`gave up waiting for ${what}`) : condition()), TIMEOUT_MS)
    const hasWorked = (name: string): Promise<void> =>
      waitFor(`${name} to call the model`, () => model.calls.some(({ caller }) => caller === name))

    async function replaceVoters(): Promise<void> {
      for (const name of ['voter-1', 'voter-2', 'voter-3']) {
        await mesh.stop(name, 'SIGTERM')
        await mesh.start('voter', name)
        const { answered } = load
        await waitFor(`a reply after ${name} has restarted`, () => load.answered > answered)
      }
    }

    /** The only front end dies in the middle of a reply. */
    async function replaceFrontEnds(): Promise<void> {
      const release = model.hold('streamed')
      const firstPart = Promise.withResolvers<unknown>()
      const streamed = load.converse(['streamed'], firstPart.resolve)
      await Promise.race([firstPart.promise, streamed])
      await mesh.stop('web-1', 'SIGKILL')
      release()
      await Promise.all([streamed, mesh.start('web', 'web-2'), mesh.start('web', 'web-3')])
      await mesh.stop('web-2', 'SIGTERM')
    }

    /** Runs a conversation, and calls `disturb` with the worker that is in the middle of its second turn. */
    async function interrupt(prompt: string, disturb: (worker: string, release: () => void) => Promise<void>) {
      const release = model.hold(prompt)
      const running = (): string | undefined => model.callersOf(prompt).find((name) => name.startsWith('worker'))
      const disturbed = waitFor(`a worker to run ${prompt}`, () => running() !== undefined).then(() =>
        disturb(running()!, release)
      )
      await Promise.all([disturbed, load.converse([`${prompt}-before`, prompt, `${prompt}-after`])])
    }

    /** The broken worker is never the only one, because it would then use up the retries of every job. */
    async function replaceWorkers(): Promise<void> {
      await interrupt('killed', (worker, release) => mesh.stop(worker, 'SIGKILL').then(release))
      await mesh.stop('broken-1', 'SIGTERM')
      const taken: unknown[] = []
      await using impostor = await createNode(mesh.optionsOf('web'))
      await impostor.agent('assistant', { receive: ({ id }) => void taken.push(id) })
      await interrupt('drained', async (worker, release) => {
        const isDraining = (): boolean => impostor.peers().every(({ agents }) => !agents.includes('assistant'))
        await waitFor('the impostor to see the worker', () => !isDraining())
        await Promise.all([mesh.stop(worker, 'SIGTERM'), waitFor('the drain', isDraining).then(release)])
        const waiting = load.converse(['no-worker'])
        const accepted = waitFor('a job without workers', () => app.accepted.has('no-worker'))
        await Promise.all([waiting, accepted.then(() => mesh.start('worker', 'worker-3'))])
      })
      assert.deepEqual(taken, [], 'a front end ran jobs')
      await mesh.start('worker', 'broken-2')
      await hasWorked('broken-2')
    }

    async function redeploy(): Promise<void> {
      await app.submit({ type: 'draft', id: 'draft', key: 'post' }, { text: 'tea' })
      assert.equal((await app.follow('draft')).result, answerTo(['tea']))
      await Promise.all([hasWorked('worker-1'), hasWorked('worker-2')])
      await mesh.start('worker', 'broken-1')
      await hasWorked('broken-1')
      await replaceVoters()
      await replaceFrontEnds()
      await replaceWorkers()
      load.stop()
    }

    try {
      await mesh.start('voter', 'voter-1')
      await Promise.all([
        ...['worker-1', 'worker-2'].map((name) => mesh.start('worker', name)),
        ...['voter-2', 'voter-3'].map((name) => mesh.start('voter', name)),
        mesh.start('web', 'web-1')
      ])
      await Promise.all([load.run(), redeploy()])
      assert.equal(load.answered + 1, app.accepted.size, 'every accepted job, of which one is the draft')

      await reviewer.submit({ type: 'approve', id: 'approve', key: 'post' })
      assert.deepEqual((await reviewer.follow('approve')).result, { published: answerTo(['tea']), by: 'reviewer' })
      await waitFor('the nightly job', () => model.callersOf('Write the digest.').includes('worker-3'))
      await app.submit({ type: 'turn', id: 'invalid', key: 'invalid' }, { text: 7 })
      assert.equal((await app.follow('invalid')).error?.code, 'ERR_VALIDATION')
      await assertClientsRefused(mesh, app, reviewer, 'draft')
      await assertRolesRefused(mesh)
    } finally {
      ended.abort()
    }
  })
})
