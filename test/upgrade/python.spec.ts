import assert from 'node:assert/strict'
import { join } from 'node:path'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import { roundRobin } from '../kit/balancer.ts'
import { needs } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { until } from '../kit/until.ts'
import { SHOP, Site, WAIT } from '../python/site.ts'

const CUSTOMER = join(ROOT, 'test/python/programs/customer.py')
const RESULT = [true, true, 'No funds. 51', ['a', 'b'], 42]
const BEFORE_THE_WAIT = ['reserve', 'charge', 'mail a', 'mail b', 'label']

/** A booking of each kind of handler, which the customer confirms or declines. */
const bookings = (prefix: string) =>
  ['async', 'plain'].flatMap((type) =>
    [true, false].map((isConfirmed) => ({ type, isConfirmed, id: `${prefix}-${type}-${isConfirmed}` }))
  )

async function beginBookings(site: Site, prefix: string): Promise<void> {
  for (const { type, id } of bookings(prefix)) await site.submit('shop', type, id)
  for (const { id } of bookings(prefix)) {
    for await (const update of site.node.jobs.watch('shop', id)) if (update.kind === 'progress') break
    assert.equal((await site.record('shop', id)).error, undefined)
  }
}

async function finishBookings(site: Site, prefix: string): Promise<void> {
  for (const { id, isConfirmed } of bookings(prefix)) {
    await site.node.jobs.notify('shop', id, 'confirm', isConfirmed)
    const result = site.node.jobs.result('shop', id, WAIT)
    if (isConfirmed) assert.deepEqual(await result, RESULT)
    else await assert.rejects(result, /The customer has declined/)
    const last = isConfirmed ? 'ship' : 'release True'
    await until(`the last effect of ${id}`, () => site.effects(id).length > BEFORE_THE_WAIT.length)
    assert.deepEqual(site.effects(id).sort(), [...BEFORE_THE_WAIT, last].sort(), id)
  }
}

needs('git', 'tar', 'package-python').describe('the Python package beside 0.4.0 [slow]', function () {
  this.timeout(300_000)
  const rootOf = (version: string): string => (version === '0.4.0' ? releaseRoot(RELEASE_0_4) : ROOT)

  for (const [ofPackage, ofMesh] of [
    ['0.4.0', 'this version'],
    ['this version', '0.4.0']
  ] as const) {
    it(`of ${ofPackage} runs and makes jobs, requests and streams with a gateway of ${ofMesh}`, async () => {
      await using site = await Site.start(rootOf(ofMesh))
      const { url } = await site.gateway(rootOf(ofMesh))
      const root = rootOf(ofPackage)
      const worker = await site.worker(SHOP, url, { root })
      await beginBookings(site, 'job')
      await finishBookings(site, 'job')

      const customer = site.python(CUSTOMER, url, { root })
      assert.equal(await customer.closed, 0, customer.log)
      assert.deepEqual(JSON.parse(customer.output), {
        job: [['reserved', 'confirmed'], RESULT, 'succeeded'],
        duplicate: true,
        hurry: 'cancelled',
        patch: ofPackage === '0.4.0' ? ['city', 'name'] : ['name'],
        cancel: true,
        cancelled: 'ERR_ABORTED',
        request: 4,
        stream: ['one', 'two'],
        send: 'delivered',
        invalid: true,
        asyncio: [8, ['a', 'b']]
      })
      await worker.stop()
    })

    it(`of ${ofMesh} resumes and undoes the jobs that a worker of ${ofPackage} has begun`, async () => {
      await using site = await Site.start()
      const { url } = await site.gateway()
      const first = await site.worker(SHOP, url, { root: rootOf(ofPackage) })
      await beginBookings(site, 'job')
      await first.stop()
      const second = await site.worker(SHOP, url, { root: rootOf(ofMesh) })
      await finishBookings(site, 'job')
      for (const { id } of bookings('job')) assert.equal(site.effects(id, [second]).length, 1, id)
    })
  }

  it('shares a pool with it, behind gateways of both versions', async () => {
    await using site = await Site.start()
    const roots = [rootOf('0.4.0'), ROOT]
    const gateways = await Promise.all(roots.map((root) => site.gateway(root)))
    await using proxy = await roundRobin(...gateways.map(({ url }) => url))
    const workers = await Promise.all(roots.map((root) => site.worker(SHOP, proxy.url, { root, env: { SLOTS: '2' } })))
    // Four held jobs need every slot of both workers.
    const held = ['a', 'b', 'c', 'd']
    for (const id of held) await site.hold(id)
    for (const worker of workers) assert.equal(held.filter((id) => site.effects(id, [worker]).length > 0).length, 2)
    for (const id of held) await site.finishUndisturbed(id)
    await beginBookings(site, 'job')
    await finishBookings(site, 'job')
  })

  for (const [change, from, to] of [
    ['upgrade', '0.4.0', 'this version'],
    ['rollback', 'this version', '0.4.0']
  ] as const) {
    it(`keeps the running jobs of both versions through a rolling ${change} of the gateways`, async () => {
      await using site = await Site.start(rootOf('0.4.0'))
      const replaced = await Promise.all([site.gateway(rootOf(from)), site.gateway(rootOf(from))])
      await using proxy = await roundRobin(...replaced.map(({ url }) => url))
      const roots = [rootOf('0.4.0'), ROOT]
      await Promise.all(roots.map((root) => site.worker(SHOP, proxy.url, { root, env: { SLOTS: '2' } })))
      await beginBookings(site, 'before')
      // Each worker gets at least one of them, and one slot stays free.
      const held = ['a', 'b', 'c']
      for (const id of held) await site.hold(id)

      for (const [index, gateway] of replaced.entries()) {
        proxy.add((await site.gateway(rootOf(to))).url)
        await gateway.stop()
        await proxy.remove(gateway.url)
        await beginBookings(site, `after-${index}`)
      }

      for (const id of held) await site.finishUndisturbed(id)
      for (const prefix of ['before', 'after-0', 'after-1']) await finishBookings(site, prefix)
    })
  }
})
