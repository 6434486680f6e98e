import assert from 'node:assert/strict'
import { once } from 'node:events'
import { chmod, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode } from '../../src/index.ts'
import { makeSwarmKey } from '../../src/network/private-network.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { withHonestTraffic } from '../kit/honest-traffic.ts'
import { meshOf } from '../kit/mesh.ts'
import { connectRawPeer } from '../kit/raw-peer.ts'

describe('a private network', () => {
  it('admits only nodes with its key, given as text or a file', async () => {
    await using folder = await temporaryFolder()
    const file = join(folder.path, 'swarm.key')
    const key = makeSwarmKey()
    await writeFile(file, key, { mode: 0o600 })
    await using mesh = await meshOf({ privateNetwork: key }, { privateNetwork: file })
    const [a, b] = mesh.nodes
    await withHonestTraffic(a, b, async () => {
      await assert.rejects(connectRawPeer(a), 'without a key')
      await using outsider = await createNode({ privateNetwork: makeSwarmKey(), bootstrap: a.multiaddrs })
      await assert.rejects(outsider.ready({ timeout: 500 }), { code: 'ERR_TIMEOUT' })
      assert.deepEqual(
        a.peers().map(({ peerId }) => peerId),
        [String(b.peerId)]
      )
    })
  })

  const refusal = { code: 'ERR_CONFIG', details: { key: 'privateNetwork' } }

  it('cannot be combined with QUIC, which would bypass the key', async () => {
    const privateNetwork = makeSwarmKey()
    await assert.rejects(createNode({ privateNetwork, transports: { quic: true } }), refusal)
    await assert.rejects(createNode({ privateNetwork, listen: ['/ip4/127.0.0.1/udp/0/quic-v1'] }), refusal)
  })

  it('rejects an invalid or missing key and warns about a world-readable one', async () => {
    await using folder = await temporaryFolder()
    const file = join(folder.path, 'swarm.key')
    await assert.rejects(createNode({ privateNetwork: file }), refusal)
    await writeFile(file, '/key/swarm/psk/1.0.0/\n/base16/\n00ff\n', { mode: 0o600 })
    await assert.rejects(createNode({ privateNetwork: file }), { ...refusal, message: /phoenix keys swarm/ })
    await writeFile(file, makeSwarmKey())
    await chmod(file, 0o644)
    const warned = once(process, 'warning')
    await using _node = await createNode({ privateNetwork: file })
    assert.match(String((await warned)[0]), /chmod 600/)
  })
})
