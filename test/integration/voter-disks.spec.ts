import assert from 'node:assert/strict'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode, type NodeOptions } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'
import { HostProcess } from '../kit/host-process.ts'
import { until } from '../kit/until.ts'

const SCRIPT = new URL('./scripts.ts', import.meta.url)
const REPLICATED = { durable: 'replicated', timeout: 120_000 } as const
const VOTERS = [0, 1, 2]

/** Three voters with fixed ports. */
async function votersIn(root: string) {
  const free = new Set<number>()
  while (free.size < 6) free.add(await freePort())
  const ports = [...free]
  const bootstrap = VOTERS.map((i) => `/ip4/127.0.0.1/tcp/${ports[i]}`)
  const probe = (i: number): string => `127.0.0.1:${ports[3 + i]}`
  const isReady = (i: number): Promise<boolean> =>
    fetch(`http://${probe(i)}/readyz`).then(
      async (response) => (await response.text()) === 'ready\n' && response.ok,
      () => false
    )
  return {
    bootstrap,
    optionsOf: (i: number): NodeOptions => ({
      dataDir: join(root, String(i)),
      controlPlane: { expect: 3, replaceAfter: 3_000 },
      listen: [bootstrap[i]!],
      bootstrap,
      observability: { listen: probe(i) },
      logger: false
    }),
    ready: (i: number) => until(`/readyz of voter ${i}`, () => isReady(i), 120_000)
  }
}

describe('a rolling update that waits only for /readyz [slow]', function () {
  this.timeout(400_000)

  it('replaces all three disks under load and loses nothing', async () => {
    await using root = await temporaryFolder()
    const { bootstrap, optionsOf, ready } = await votersIn(root.path)
    const hosts = VOTERS.map((i) => new HostProcess(SCRIPT, optionsOf(i)))
    await using _hosts = {
      [Symbol.asyncDispose]: async () => void (await Promise.all(hosts.map((host) => host.kill())))
    }
    await Promise.all(hosts.map((host) => host.up()))
    await using client = await createNode({ bootstrap, logger: false })
    const front = await client.agent('front')
    let count = 0
    const dataOf = (n: number): string => String(n).padEnd(n < 32 ? 2 ** 20 : 100, '.')
    const submit = async (): Promise<void> => {
      const n = count++
      const options = { ...REPLICATED, id: `n-${n}` }
      await Promise.all([front.send('worker', dataOf(n), options), front.publish('orders', dataOf(n), options)])
    }
    // These fill the logs, so the new disks get snapshots and must copy the payloads.
    while (count < 32) await submit()
    for (const i of VOTERS) await ready(i)

    let isLoaded = true
    const load = (async () => {
      while (isLoaded) await submit()
    })()
    load.catch(() => {})
    try {
      for (const i of VOTERS) {
        await hosts[i]!.kill()
        const dataDir = optionsOf(i).dataDir!
        // The second voter loses its identity too.
        for (const name of await readdir(dataDir))
          if (name !== 'identity.key' || i === 1) await rm(join(dataDir, name), { recursive: true })
        hosts[i] = new HostProcess(SCRIPT, optionsOf(i))
        await Promise.all([hosts[i].up(), ready(i)])
      }
    } finally {
      isLoaded = false
    }
    await load

    for (let n = 0; n < count; n++) {
      const job = await client.jobs.get('worker', `n-${n}`, { data: true, timeout: REPLICATED.timeout })
      assert.ok(job?.data === dataOf(n), `job ${n} of ${count}`)
    }
    let next = 0
    for await (const { data } of front.subscribe('orders', { durable: 'replicated', name: 'audit', from: 'start' })) {
      assert.ok(data === dataOf(next), `publication ${next} of ${count}`)
      if (++next === count) break
    }
  })
})
