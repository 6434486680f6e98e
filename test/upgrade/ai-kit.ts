/** A mesh of real nodes, each of which runs 0.4.0 or the working tree, and a model whose answers never repeat. */

import { join } from 'node:path'
import { isStepCount } from 'ai'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import { durable } from '../../src/ai/index.ts'
import { createNode, type Node, type NodeEvent } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { until } from '../kit/until.ts'

const LOCAL = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
export const WAIT = { timeout: 60_000 }

export const CURRENT = { name: 'new', createNode, durable }
export type Release = typeof CURRENT

export async function loadRelease(): Promise<Release> {
  const root = releaseRoot(RELEASE_0_4)
  const [{ createNode }, { durable }] = [
    await importRelease(root),
    await importRelease<Release>(root, 'src/ai/index.ts')
  ]
  return { name: 'old', createNode, durable }
}

/** Makes one call of the SDK with the `durable()` of the worker's release, and returns its text. */
export type Ask = (settings: object, options?: { mode?: string; name?: string | undefined }) => Promise<string>
export type Handler = (ctx, ask: Ask, job: { id: string; release: Release }) => unknown

export async function aiMesh() {
  const cleanup = new AsyncDisposableStack()
  const root = cleanup.use(await temporaryFolder())
  const client = cleanup.use(await createNode(LOCAL))
  const front = await client.agent('front')
  const events: NodeEvent[] = []
  /** `<release> <job>` for each call of a handler. */
  const runs: string[] = []
  async function start(release: Release, options = {}): Promise<Node> {
    const node = cleanup.use(await release.createNode({ ...LOCAL, bootstrap: client.multiaddrs, ...options }))
    void (async () => {
      for await (const event of node.events()) events.push(event)
    })()
    return node
  }
  const record = async (id = 'job', options = {}) => (await client.jobs.get('worker', id, { ...WAIT, ...options }))!
  return {
    ...{ jobs: client.jobs, runs, record, start },
    voter: (release: Release, options = {}) =>
      start(release, { ...options, controlPlane: { expect: 1 }, dataDir: join(root.path, 'voter') }),
    /** Workers with the same `folder` have the same peer ID. */
    async worker(release: Release, handler: Handler, { folder = '', type = 'work', region = '' } = {}) {
      const node = await start(release, {
        ...(folder !== '' && { dataDir: join(root.path, folder) }),
        ...(region !== '' && { region })
      })
      const work = ({ id }, ctx) => {
        runs.push(`${release.name} ${id}`)
        const ask: Ask = async (settings, { mode = 'generate', name } = {}) =>
          await (await release.durable(ctx, { name })[`${mode}Text`]({ stopWhen: isStepCount(9), ...settings })).text
        return handler(ctx, ask, { id, release })
      }
      await node.agent('worker', { receive: { [type]: [work, { concurrency: 8 }] } })
      return node
    },
    send: (id = 'job', options = {}) =>
      front.send('worker', null, { durable: 'replicated', type: 'work', id, ...WAIT, ...options }),
    /** Resolves once the job has parked in a wait for this notification. */
    parked: (name: string, id = 'job') =>
      until(`${id} waits for ${name}`, async () => {
        const { state, waitingFor } = await record(id)
        return state === 'scheduled' && waitingFor?.notifications.includes(name)
      }),
    notify: (name: string, id = 'job', data: unknown = null) => client.jobs.notify('worker', id, name, data, WAIT),
    result: (id = 'job') => client.jobs.result('worker', id, WAIT),
    steps: async (id = 'job') => (await record(id, { steps: true })).steps!.map(({ name }) => name),
    eventsOf: (wanted: string) => events.filter(({ kind }) => kind === wanted),
    [Symbol.asyncDispose]: () => cleanup.disposeAsync()
  }
}
