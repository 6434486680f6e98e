import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode, type NodeOptions } from '../../src/index.ts'
import { within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { record } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const RULES = `
- { effect: allow, action: host, from: worker, to: renderer }
- { effect: allow, action: host, from: ledger, to: books }
- { effect: allow, action: request, from: api, to: renderer }
- { effect: allow, action: request, from: worker, to: books }
`

/** Issues certificates with the CLI, and writes a rules file. */
async function setUpRoles() {
  const folder = await temporaryFolder()
  const at = (file: string): string => join(folder.path, file)
  for (const command of ['create', 'issue --roles api worker ledger'])
    assert.equal((await within(['certificates', ...command.split(' '), '--folder', folder.path], {})).code, 0)
  await writeFile(at('roles.yaml'), RULES)
  const as = (role: string, transitional = false): NodeOptions => ({
    authority: at('roles.yaml'),
    security: {
      certificate: {
        cert: at(`${role}.crt`),
        key: at(`${role}.key`),
        ca: at('ca.crt'),
        crl: at('ca.crl'),
        transitional
      }
    }
  })
  return { ...folder, as }
}

describe('a mesh with roles', () => {
  const handle = { read: () => 120 }

  it('learns the role of a node that it cannot connect to [slow]', async () => {
    await using roles = await setUpRoles()
    await using api = await createNode(roles.as('api'))
    const bootstrap = api.multiaddrs
    await using ledger = await createNode({ ...roles.as('ledger'), bootstrap })
    await ledger.agent('books', { handle })
    await ledger.ready()
    const options = roles.as('worker')
    const security = { ...options.security, connections: { deny: [String(ledger.peerId)] } }
    await using worker = await createNode({ ...options, security, bootstrap })
    await until('the role to arrive', () => worker.authority.explain(ledger.peerId, 'host', 'books').allowed)
    assert.equal(worker.libp2p.getConnections(ledger.peerId).length, 0)
  })

  it('tells a node that its role may not host an agent with handlers', async () => {
    await using roles = await setUpRoles()
    await using worker = await createNode(roles.as('worker'))
    const events = record(worker.events())
    await worker.agent('renderer', { handle })
    await worker.agent('caller')
    assert.equal(worker.counters().forbidden, 0)
    await worker.agent('books', { handle })
    assert.equal(worker.counters().forbidden, 1)
    const event = await events.first((event) => event.kind === 'forbidden')
    assert.deepEqual([event.action, event.to, event.role], ['host', 'books', 'worker'])
  })

  it('lists the role of each peer', async () => {
    await using roles = await setUpRoles()
    await using ledger = await createNode({ ...roles.as('ledger'), name: 'first' })
    await using api = await createNode({ ...roles.as('api'), bootstrap: ledger.multiaddrs })
    await api.ready()
    assert.equal(api.peers()[0]!.role, 'ledger')
    const { stdout, stderr } = await within(['peers', '--bootstrap', String(ledger.multiaddrs[0])], {
      PHOENIX_SECURITY_CERTIFICATE_CERT: join(roles.path, 'worker.crt'),
      PHOENIX_SECURITY_CERTIFICATE_KEY: join(roles.path, 'worker.key'),
      PHOENIX_SECURITY_CERTIFICATE_CA: join(roles.path, 'ca.crt')
    })
    assert.match(stdout, /^PEER +NAME +ROLE .* first +ledger /s, stderr)
  })

  it('lets a role vote, and delivers the job and publication of a node that no reader has met', async () => {
    await using roles = await setUpRoles()
    const authority = [
      { effect: 'allow', action: 'vote', from: 'ledger', to: 'control-plane' },
      { effect: 'allow', action: 'host', from: 'worker', to: 'renderer' },
      { effect: 'allow', action: 'subscribe', from: 'worker', to: 'orders' },
      { effect: 'allow', action: 'send', from: 'api', to: 'renderer' },
      { effect: 'allow', action: 'publish', from: 'api', to: 'orders' }
    ] as const
    await using voter = await createNode({
      ...roles.as('ledger'),
      authority,
      dataDir: join(roles.path, 'data'),
      controlPlane: { expect: 1 }
    })
    const bootstrap = voter.multiaddrs
    await using api = await createNode({ ...roles.as('api'), authority, bootstrap })
    await api.ready()
    const shop = await api.agent('shop')
    await shop.send('renderer', 1, { durable: 'replicated' })
    await shop.publish('orders', 2, { durable: 'replicated' })
    await api.stop()
    await using worker = await createNode({ ...roles.as('worker'), authority, bootstrap })
    await worker.ready()
    const job = Promise.withResolvers<unknown>()
    const renderer = await worker.agent('renderer', { receive: ({ data }) => job.resolve(data) })
    for await (const { data } of renderer.subscribe('orders', {
      name: 'audit',
      durable: 'replicated',
      from: 'start'
    })) {
      assert.equal(data, 2)
      break
    }
    assert.equal(await job.promise, 1)
  })

  it('tells a node that its role may not vote, although another role may', async () => {
    await using roles = await setUpRoles()
    await using worker = await createNode({
      ...roles.as('worker'),
      authority: [{ effect: 'allow', action: 'vote', from: 'ledger', to: 'control-plane' }],
      dataDir: join(roles.path, 'data'),
      controlPlane: { expect: 1 },
      start: false
    })
    const events = record(worker.events())
    await worker.start()
    await events.first((event) => event.kind === 'control-plane' && event.phase === 'forbidden')
  })

  it('reports an unbound agent only once it has a handler', async () => {
    await using roles = await setUpRoles()
    await using ledger = await createNode(roles.as('ledger'))
    await ledger.agent('books', { handle })
    await using worker = await createNode({ ...roles.as('worker'), bootstrap: ledger.multiaddrs })
    await worker.ready()
    const clerk = await worker.agent('clerk')
    await worker.agent('renderer')
    await until('the announcements to arrive', () => ledger.agents('renderer').length > 0)
    assert.equal((await clerk.request('books', {}, { type: 'read' })).data, 120)
    assert.deepEqual([ledger.counters().forbidden, ledger.agents('clerk')], [0, []])
    clerk.handle('read', handle.read)
    await until('the report', () => ledger.counters().forbidden > 0)
  })

  it('has doctor name the role, or the file that is wrong', async () => {
    await using roles = await setUpRoles()
    const doctor = async (cert: string, key: string, ...args: string[]): Promise<string> => {
      const { stdout } = await within(['doctor', '--data', join(roles.path, 'data'), ...args], {
        PHOENIX_SECURITY_CERTIFICATE_CERT: join(roles.path, cert),
        PHOENIX_SECURITY_CERTIFICATE_KEY: key.includes('.') ? join(roles.path, key) : key
      })
      return stdout
    }
    assert.match(await doctor('api.crt', 'api.key'), /ok +certificate: role api, .*set security\.certificate\.ca/s)
    assert.match(await doctor('api.crt', 'worker.key'), /failure +certificate: .*not the key .*worker\.key/)
    assert.match(await doctor('api.key', 'api.crt'), /not a certificate.*BEGIN PRIVATE KEY .*api\.key/)
    assert.match(
      await doctor('apo.crt', 'api.key', '--bootstrap', '127.0.0.1:1'),
      /certificate: .*readable file .*apo\.crt/
    )
    // A key without its PEM header is not a path, and must not be printed.
    assert.match(await doctor('api.crt', 'MC4CAQAw/BQYDK2Vw'), /nor a readable file \(ENOENT\)\n/)
  })

  it('admits a node without a role in transitional mode, and a command with one [slow]', async () => {
    await using roles = await setUpRoles()
    await using ledger = await createNode(roles.as('ledger', true))
    await ledger.agent('books', { handle })
    await using plain = await createNode({ bootstrap: ledger.multiaddrs })
    await plain.ready()
    await assert.rejects((await plain.agent('worker')).request('books', {}, { type: 'read' }), {
      code: 'ERR_FORBIDDEN'
    })
    const { stdout, stderr } = await within(
      ['request', 'books', '{}', '--type', 'read', '--bootstrap', String(ledger.multiaddrs[0])],
      {
        PHOENIX_SECURITY_CERTIFICATE_CERT: join(roles.path, 'worker.crt'),
        PHOENIX_SECURITY_CERTIFICATE_KEY: join(roles.path, 'worker.key')
      }
    )
    assert.equal(stdout, '120\n', stderr)
  })
})
