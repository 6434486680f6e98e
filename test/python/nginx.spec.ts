import assert from 'node:assert/strict'
import { connectionsOf } from '../../scripts/bench/harness/other-process.ts'
import { needs } from '../kit/programs.ts'
import { type ProxyServer, startNginxBalancer } from '../kit/proxies.ts'
import { until } from '../kit/until.ts'
import { type Gateway, type Program, SHOP, Site, WAIT } from './site.ts'

const UPGRADES =
  'proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection "upgrade";'
const HELD = ['a', 'b', 'c']

needs('nginx', 'package-python').describe('a Python worker behind a round-robin nginx [slow]', function () {
  this.timeout(240_000)
  describe('that passes upgrades', () => behindNginx(true))
  describe('that drops upgrades, as it does by default', () => behindNginx(false))
})

function behindNginx(hasChannel: boolean): void {
  let started: AsyncDisposableStack
  let site: Site
  let gateways: Gateway[]
  let nginx: ProxyServer
  let worker: Program

  beforeEach(async () => {
    started = new AsyncDisposableStack()
    site = started.use(await Site.start())
    gateways = await Promise.all([site.gateway(), site.gateway()])
    const urls = gateways.map(({ url }) => url)
    nginx = started.use(await startNginxBalancer(urls, hasChannel ? UPGRADES : ''))
    worker = await site.worker(SHOP, `http://127.0.0.1:${nginx.port}`)
    for (const id of HELD) await site.hold(id)
    if (hasChannel && process.platform === 'linux') assert.equal(connectionsOf(worker.pid), 1)
  })

  afterEach(() => started.disposeAsync())

  async function finish(): Promise<void> {
    for (const id of HELD) await site.finishUndisturbed(id)
    await site.submit('shop', 'double', 'next', 21)
    assert.equal(await site.node.jobs.result('shop', 'next', WAIT), 42)
    await worker.stop()
    const hasPulled = (await nginx.log()).includes('"POST /agents/shop/jobs')
    assert.equal(hasPulled, !hasChannel, 'only a worker without a channel pulls over the routes')
  }

  it('continues its steps at the other gateway when its own is killed', async () => {
    const holderOf = async (id: string) => (await site.record('shop', id)).worker
    const holder = await holderOf('a')
    const killed = gateways.find(({ peerId }) => peerId === holder)!
    const survivor = gateways.find((gateway) => gateway !== killed)!
    await killed.kill()
    for (const id of HELD) await until(`job ${id} to move`, async () => (await holderOf(id)) === survivor.peerId)
    await finish()
  })

  it('continues its steps when a reload closes its connections', async () => {
    nginx.reload()
    await until('the old process of nginx to exit', async () => /process \d+ exited/.test(await nginx.log()))
    await finish()
  })
}
