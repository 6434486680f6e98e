import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const REPLICATED = { durable: 'replicated', timeout: 60_000 } as const
/** In MiB, more than a log keeps. Each payload takes several entries. */
const COUNT = 36

needs('git', 'tar').describe('snapshots with the checksums of pages [slow]', function () {
  this.timeout(300_000)

  it('are installed by a voter of 0.2.0, which also opens a folder that has one', async () => {
    const released = await import(String(pathToFileURL(join(await releaseRoot(RELEASE_0_2), 'src/index.ts'))))
    await using root = await temporaryFolder()
    await using client = await createNode({ listen: ['/ip4/127.0.0.1/tcp/0'], logger: false })
    const voters: Node[] = []
    await using _ = { [Symbol.asyncDispose]: async () => void (await Promise.all(voters.map((one) => one.stop()))) }
    const start = async (i: number, create = createNode): Promise<void> => {
      const options = { controlPlane: { expect: 3 }, listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
      voters[i] = await create({ ...options, dataDir: join(root.path, String(i)), bootstrap: client.multiaddrs })
    }
    const groupsOf = (i: number) => voters[i]!.controlPlane().groups
    const hasCaughtUp = (i: number): boolean =>
      groupsOf(i).length === 2 &&
      groupsOf(i).every(({ applied, recovery }, at) => !recovery && applied > 0 && applied >= groupsOf(1)[at]!.applied)
    for (const i of [0, 1, 2]) await start(i)
    await until('the groups have formed', () => [1, 0, 2].every(hasCaughtUp), 60_000)
    await voters[2]!.stop()
    const front = await client.agent('front')
    const data = randomBytes(2 ** 20)
    for (let i = 0; i < COUNT; i++)
      await Promise.all([
        front.send('worker', data, { ...REPLICATED, id: `${i}` }),
        front.publish('t', data, REPLICATED)
      ])

    await start(2, released.createNode)
    await until('the released voter has caught up', () => hasCaughtUp(2), 120_000)
    await voters[0]!.stop()
    await start(0, released.createNode)
    await voters[1]!.stop()
    await client.agent('worker', { receive: (message) => data.equals(message.data) })
    for (let i = 0; i < COUNT; i++) assert.equal(await client.jobs.result('worker', `${i}`, { timeout: 60_000 }), true)
    let read = 0
    for await (const message of front.subscribe('t', { durable: 'replicated', name: 'n', from: 'start' }))
      if (read++ === COUNT - 1 || !data.equals(message.data)) break
    assert.equal(read, COUNT)
  })
})
