import assert from 'node:assert/strict'
import type { Channel } from '../../src/base/ports.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { type NodeInternals, openInternals } from '../kit/node-internals.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'
import { tapSecure } from '../kit/wiretap.ts'

describe('attack: a replayed message [slow]', () => {
  /** Replays the recorded bytes from the sending host, without its agent's key. */
  async function replay(
    from: NodeInternals,
    to: Node,
    protocol: string,
    recorded: readonly Uint8Array[]
  ): Promise<void> {
    const events = record(to.events())
    const channel: Channel = await from.services.host.open(String(to.peerId), protocol)
    let over = false
    channel.onBytes = () => {}
    channel.onClose = () => {
      over = true
    }
    for (const bytes of recorded) channel.write(bytes)
    const refused = await events.first((event) => event.kind === 'refused' && 'protocol' in event)
    assert.equal('code' in refused && refused.code, 'ERR_UNTRUSTED')
    await until('the end of the stream', () => over)
  }

  for (const asked of [{ sign: true }, { authenticate: true }, { encrypt: true }]) {
    it(`is rejected by the same node, by another and after a restart: ${Object.keys(asked)}`, async () => {
      await using folder = await temporaryFolder()
      const got: unknown[] = []
      const bank = { receive: ({ data }: { data: unknown }) => void got.push(data) }
      const open = async (): Promise<Node> => {
        const node = await createNode({ dataDir: folder.path })
        await node.agent('bank', bank)
        return node
      }
      let victim = await open()
      await using sender = await openInternals({ bootstrap: victim.multiaddrs })
      await using other = await createNode({ bootstrap: sender.node.multiaddrs })
      const recorded: Uint8Array[] = []
      let protocol = ''
      tapSecure(sender.services.host, (bytes, channel) => {
        protocol = channel.protocol
        recorded.push(bytes)
        return [bytes]
      })
      const planner = await sender.node.agent('planner')
      await planner.send('bank', { pay: 5 }, asked)
      // Copy the recording, because the tap also records the replay.
      const captured = [...recorded]
      await withHonestTraffic(sender.node, victim, () => replay(sender, victim, protocol, captured))
      await victim.stop()
      await other.agent('bank', bank)
      await replay(sender, other, protocol, captured)
      victim = await open()
      try {
        await sender.node.libp2p.dial(victim.multiaddrs[0]!)
        await replay(sender, victim, protocol, captured)
      } finally {
        await victim.stop()
      }
      assert.deepEqual(got, [{ pay: 5 }])
    })
  }
})
