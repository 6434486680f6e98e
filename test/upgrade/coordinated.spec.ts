import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { newId } from '../../protocols/envelope/message/id.ts'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'

const WAIT = { timeout: 60_000 }

needs('git', 'tar').describe('a coordinated agent on two versions [slow]', () => {
  it("recognises a caller's id that a host of the other version has handled", async function () {
    this.timeout(200_000)
    const released = await importRelease(releaseRoot(SECOND_RELEASE))
    await using folder = await temporaryFolder()
    await using current = await createNode()
    const bootstrap = current.multiaddrs.map(String)
    await using old: Node = await released.createNode({ bootstrap })
    const handled: string[] = []
    for (const host of [current, old]) {
      const group = await host.consensus('agents', { voters: [String(current.peerId)], ...WAIT })
      await host.agent('ledger', { coordinated: { group }, receive: ({ id }) => void handled.push(id), ...WAIT })
    }

    // Each sender has the same identity and no memory of its earlier sends.
    const blank = join(folder.path, 'blank')
    await (await createNode({ dataDir: blank, start: false })).stop()
    let senders = 0
    const send = async (...messages: [id: string, host: Node][]): Promise<void> => {
      const dataDir = join(folder.path, String(senders++))
      await cp(join(blank, 'identity.key'), join(dataDir, 'identity.key'))
      await using sender = await createNode({ dataDir, bootstrap })
      const shop = await sender.agent('shop')
      for (const [id, { peerId }] of messages) {
        const options = { id, type: 'book', delivery: 'exactly-once', ...WAIT } as const
        await shop.send({ name: 'ledger', peer: String(peerId) }, 1, options)
      }
    }
    const [atCurrent, atOld] = [newId(Date.now()), newId(Date.now())]
    await send(['at-current', current], ['at-old', old], [atCurrent, current], [atOld, old])
    await send(['at-current', old], [atCurrent, old])
    await old.stop()
    await send(['at-old', current], [atOld, current])
    assert.deepEqual(handled, ['at-current', 'at-old', atCurrent, atOld])
  })
})
