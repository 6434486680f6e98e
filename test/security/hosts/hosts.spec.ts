import assert from 'node:assert/strict'
import { cp, rm, writeFile } from 'node:fs/promises'
import { createNode } from '../../../src/index.ts'
import { repairData, restoreData } from '../../../src/node/data-folder.ts'
import { Phoenix, within } from '../../cli/phoenix.ts'
import { freePort } from '../../kit/free-port.ts'
import { recordingLogger } from '../../kit/logger.ts'
import { record } from '../../kit/record.ts'
import { until } from '../../kit/until.ts'
import { DAY, refusal, ticketMesh } from './kit.ts'

const toldOfRemoval = (node) =>
  record(node.events()).first(
    ({ kind, message }) => kind === 'certificate-invalid' && /was removed from the mesh/.test(message)
  )

describe('a host that joined with a ticket [slow]', () => {
  it('restarts with its name and role, without a ticket or with a used one', async () => {
    await using mesh = await ticketMesh()
    const join = await mesh.ticket({ role: 'worker' })
    await (await mesh.start('laptop', { join })).stop()
    await writeFile(mesh.folder('peers.txt'), '')
    for (const options of [{}, { join }, { join: '' }, { createMesh: true }, { bootstrap: mesh.folder('peers.txt') }]) {
      const laptop = await mesh.start('laptop', { name: undefined, ...options })
      await mesh.reaches(laptop, 'cloud')
      assert.deepEqual([laptop.name, mesh.cloud.peers()[0].role], ['laptop', 'worker'])
      await laptop.stop()
    }
    await using other = await ticketMesh()
    await assert.rejects(mesh.start('laptop', { join: await other.ticket() }), /belongs to another mesh/)
  })

  it('repeats a join whose reply it did not store, although the ticket has expired and the issuer was killed', async () => {
    await using mesh = await ticketMesh()
    const join = await mesh.ticket()
    await mesh.cloud.stop()
    await (await mesh.start('laptop')).stop()
    await cp(mesh.folder('laptop'), mesh.folder('before'), { recursive: true })
    const issuer = new Phoenix(['start', '--data', 'cloud'], { cwd: mesh.folder('') })
    const laptop = await mesh.start('laptop', { join }).finally(() => issuer.stop('SIGKILL'))
    await laptop.stop()
    mesh.setClock(DAY / 2)
    await mesh.start('cloud', { createMesh: true })
    await assert.rejects(mesh.start('other', { join }), refusal('used'))
    await mesh.reaches(await mesh.start('before', { join }), 'cloud')
  })

  it('works and restarts while the issuer is down, and a join waits for it', async () => {
    await using mesh = await ticketMesh()
    const office = await mesh.add('office')
    const laptop = await mesh.add('laptop', { role: 'admin' })
    const join = await mesh.ticket()
    await mesh.reaches(laptop, 'office')
    await mesh.cloud.stop()
    await assert.rejects(laptop.hosts.remove('office'), { code: 'ERR_PEER_UNREACHABLE' })
    await Promise.all([laptop.stop(), office.stop()])
    await mesh.start('office')
    await mesh.reaches(await mesh.start('laptop'), 'office')

    const interrupted = new Phoenix(['start', '--no-data'], {
      cwd: mesh.folder(''),
      env: { PHOENIX_JOIN: join, PHOENIX_LISTEN: '' }
    })
    await interrupted.printed(/issuer cannot be reached.*only private addresses/)
    assert.equal((await interrupted.stop()).code, 0)
    await using late = await createNode({ join, start: false, logger: false })
    const starting = late.start()
    await record(late.events()).first(({ kind }) => kind === 'certificate-unavailable')
    await mesh.start('cloud')
    await starting
    await late.ready({ peers: 3 })
  })

  it('renews without losing a connection, after a sleep past the expiry, and after being off', async () => {
    await using mesh = await ticketMesh()
    await (await mesh.add('laptop')).stop()
    const office = await mesh.add('office')
    const renewed = (days) =>
      until('renewals', async () =>
        (await mesh.cloud.hosts.list()).every(
          ({ name, expiresAt }) => name === 'laptop' || expiresAt > Date.now() + (days + 29) * DAY
        )
      )
    const events = record(office.events())
    mesh.setClock(20 * DAY)
    await renewed(20)
    await mesh.reaches(office, 'cloud')
    assert.deepEqual(
      events.all.filter(({ kind }) => /refused|invalid|reconnecting/.test(kind)),
      []
    )
    mesh.setClock(400 * DAY)
    await renewed(400)
    await mesh.reaches(office, 'cloud')
    await mesh.reaches(await mesh.start('laptop'), 'office')
  })

  it('is refused by every member after its removal, is told why, and needs a newer ticket', async () => {
    await using mesh = await ticketMesh()
    const reusable = await mesh.ticket({ reusable: true })
    const older = await mesh.ticket()
    const laptop = await mesh.start('laptop', { join: reusable })
    const office = await mesh.add('office')
    await (await mesh.add('away')).stop()
    await mesh.reaches(laptop, 'office')
    const told = toldOfRemoval(laptop)
    await mesh.cloud.hosts.remove('laptop')
    await told
    await until('the office to refuse it', () => office.libp2p.getConnections(laptop.peerId).length === 0)
    assert.deepEqual([await mesh.pings(laptop, 'office'), await mesh.pings(laptop, 'cloud')], [false, false])
    assert.deepEqual(await mesh.names(), ['cloud', 'away', 'office'])
    await laptop.stop()
    assert.match(
      (await within(['doctor', '--data', mesh.folder('laptop')])).stdout,
      /^failure .*removed from the mesh/m
    )

    for (const join of [undefined, reusable, older])
      await assert.rejects(mesh.start('laptop', { join }), refusal('removed'))
    await mesh.start('away')
    await mesh.reaches(await mesh.add('laptop'), 'away')
  })

  it('cannot renew after a removal while it was off', async () => {
    await using mesh = await ticketMesh()
    await (await mesh.add('laptop')).stop()
    await mesh.cloud.hosts.remove('laptop')
    await mesh.cloud.stop()
    mesh.setClock(60 * DAY)
    await mesh.start('cloud')
    await assert.rejects(mesh.start('laptop'), refusal('removed'))
  })

  it('takes the role of a new ticket, and cannot go back to its former certificate', async () => {
    await using mesh = await ticketMesh()
    const join = await mesh.ticket({ role: 'admin', reusable: true })
    await (await mesh.start('laptop', { join })).stop()
    await cp(mesh.folder('laptop'), mesh.folder('before'), { recursive: true })
    await (await mesh.add('laptop', { role: 'worker' })).stop()
    const before = await mesh.start('before', { join })
    await mesh.reaches(before, 'cloud')
    await assert.rejects(before.hosts.invite(), { code: 'ERR_FORBIDDEN' })
  })

  it('says that it keeps its role if a new ticket is unusable', async () => {
    await using mesh = await ticketMesh({ listen: ['127.0.0.1:0'] })
    await (await mesh.add('laptop', { role: 'worker' })).stop()
    const join = await mesh.ticket({ role: 'admin' })
    await mesh.cloud.stop()
    mesh.setClock(DAY)
    await mesh.start('cloud')
    const { logger, entries } = recordingLogger()
    await mesh.start('laptop', { join, logger })
    assert.match(entries('certificate-unavailable')[0].message, /keeps the role "worker". The ticket has expired/)
    assert.match(entries('mesh-role')[0].message, /has the role "worker"/)
  })

  it('takes another port if its former one is in use', async () => {
    await using mesh = await ticketMesh()
    const laptop = await mesh.add('laptop')
    const port = laptop.multiaddrs[0].getComponents()[1].value
    await laptop.stop()
    await using _other = await createNode({ listen: [`0.0.0.0:${port}`], nat: true, logger: false })
    const again = await mesh.start('laptop')
    assert.notEqual(again.multiaddrs[0].getComponents()[1].value, port)
    await mesh.reaches(again, 'cloud')
  })

  it('renews at an address of the issuer that it only remembers', async () => {
    await using mesh = await ticketMesh()
    const laptop = await mesh.add('laptop')
    await mesh.reaches(mesh.cloud, 'laptop')
    await mesh.cloud.stop()
    await mesh.start('cloud', { listen: [`127.0.0.1:${await freePort()}`] })
    await mesh.reaches(laptop, 'cloud')
    await laptop.stop()
    await mesh.reaches(await mesh.start('laptop', { listen: [] }), 'cloud')
  })

  for (const days of [0.5, 20]) {
    it(`keeps a usable certificate if the issuer's clock is ${days} days ahead`, async () => {
      await using mesh = await ticketMesh()
      mesh.setClock(-5 * DAY)
      await mesh.cloud.stop()
      mesh.cloud = await mesh.start('cloud')
      const laptop = await mesh.add('laptop')
      const events = record(laptop.events())
      await mesh.cloud.stop()
      mesh.setClock(0)
      await writeFile(mesh.folder('clock.cjs'), `const { now } = Date; Date.now = () => now() + ${days * DAY}`)
      const env = { NODE_OPTIONS: '--require ./clock.cjs' }
      const issuer = new Phoenix(['start', '--data', 'cloud'], { cwd: mesh.folder(''), env })
      await using _ = { [Symbol.asyncDispose]: () => issuer.stop() }
      if (days < 1) await issuer.printed(/joined by laptop/)
      else await issuer.printed(/not yet valid/)
      assert.deepEqual(
        events.all.filter(({ kind }) => kind === 'certificate-invalid'),
        []
      )
    })
  }

  it('follows the issuer to a new address', async () => {
    await using mesh = await ticketMesh()
    await (await mesh.add('laptop')).stop()
    await mesh.cloud.stop()
    mesh.cloud = await mesh.start('cloud', { listen: [`127.0.0.1:${await freePort()}`] })
    await (await mesh.add('laptop')).stop()
    await mesh.reaches(await mesh.start('laptop'), 'cloud')
  })
})

describe('the issuer [slow]', () => {
  it('takes orders only from an admin, whose tickets end with its removal', async () => {
    await using mesh = await ticketMesh()
    const [admin, ops] = [await mesh.add('boss', { role: 'admin' }), await mesh.add('desk', { role: 'ops' })]
    const assertForbidden = async ({ hosts }) => {
      const calls = [
        hosts.invite(),
        hosts.list(),
        hosts.remove('boss'),
        hosts.tickets(),
        hosts.withdraw('0'.repeat(12))
      ]
      await Promise.all(calls.map((call) => assert.rejects(call, { code: 'ERR_FORBIDDEN' })))
    }
    await assertForbidden(ops)
    const [{ ticket }] = await Promise.all(Array.from({ length: 100 }, () => admin.hosts.invite()))
    mesh.cloud.authority.use([{ effect: 'allow', action: 'admin', from: 'ops', to: 'hosts' }])
    await assertForbidden(admin)
    await assert.rejects(ops.hosts.remove('cloud'), /is the issuer/)
    await assert.rejects(ops.hosts.remove('bos'), /There is no host "bos"/)
    await assert.rejects(ops.hosts.remove('desk'), /cannot remove itself/)
    await ops.hosts.remove('boss')
    await assert.rejects(mesh.start('back', { join: ticket }), refusal('withdrawn'))
  })

  it('learns the hosts, removals and withdrawals that its backup lacks', async () => {
    await using mesh = await ticketMesh()
    for (const name of ['stolen', 'old']) await (await mesh.add(name)).stop()
    const [leaked, single] = [await mesh.ticket({ reusable: true }), await mesh.ticket()]
    await mesh.cloud.backup(mesh.folder('backup.tgz'))
    await mesh.cloud.hosts.remove('stolen')
    await mesh.cloud.hosts.withdraw(leaked)
    await (await mesh.start('later', { join: single })).stop()
    await mesh.cloud.stop()
    await rm(mesh.folder('cloud'), { recursive: true })
    await restoreData(mesh.folder('cloud'), mesh.folder('backup.tgz'))
    mesh.cloud = await mesh.start('cloud')
    await assert.rejects(mesh.start('a', { join: single }), refusal('withdrawn'))
    await mesh.cloud.hosts.remove('old')
    const later = await mesh.start('later')
    await until('the merge', async () => String(await mesh.names()) === 'cloud,later')
    await assert.rejects(mesh.start('a', { join: leaked }), refusal('withdrawn'))
    await assert.rejects(mesh.start('a', { join: single }), refusal('used'))
    await Promise.all([toldOfRemoval(later), mesh.cloud.hosts.remove('later')])
  })

  it('cannot undo a removal with a list that it signs after a restore', async () => {
    await using mesh = await ticketMesh()
    for (const name of ['stolen', 'old', 'bridge']) await (await mesh.add(name)).stop()
    await mesh.cloud.backup(mesh.folder('backup.tgz'))
    await mesh.cloud.hosts.remove('stolen')
    await (await mesh.add('witness')).stop()
    await mesh.cloud.stop()
    await rm(mesh.folder('cloud'), { recursive: true })
    await restoreData(mesh.folder('cloud'), mesh.folder('backup.tgz'))
    const restored = await mesh.start('cloud')
    await restored.hosts.remove('old')
    const bridge = await mesh.start('bridge')
    await bridge.ready()
    await restored.stop()

    const witness = await mesh.start('witness', { bootstrap: bridge.multiaddrs })
    await until('both lists', () =>
      [bridge, witness].every(({ authority }) => authority.revocationLists().lists.length === 2)
    )
    const stolen = await mesh.start('stolen', { bootstrap: bridge.multiaddrs })
    await record(stolen.events()).first(({ kind }) => kind === 'admission-refused')
    await Promise.all([bridge.stop(), witness.stop(), stolen.stop()])
    mesh.cloud = await mesh.start('cloud')
    const { authority } = await mesh.start('bridge')
    await until(
      'one merged list',
      () => String(authority.revocationLists().lists.map(({ entries }) => entries)) === '2'
    )
    assert.deepEqual(await mesh.names(), ['cloud', 'bridge'])
  })

  it('accepts a host that was invited again after its backup, unless it is removed once more', async () => {
    await using mesh = await ticketMesh()
    for (const name of ['back', 'promoted']) await (await mesh.add(name)).stop()
    await mesh.cloud.hosts.remove('back')
    await mesh.cloud.backup(mesh.folder('backup.tgz'))
    for (const name of ['back', 'promoted']) await (await mesh.add(name, { role: 'admin' })).stop()
    await mesh.cloud.stop()
    await rm(mesh.folder('cloud'), { recursive: true })
    await restoreData(mesh.folder('cloud'), mesh.folder('backup.tgz'))
    await mesh.start('cloud')
    await (await mesh.start('back')).hosts.remove('promoted')
    await assert.rejects((await mesh.start('promoted')).ready(), refusal('removed'))
  })

  it('does not start as an open node after it has lost its mesh file', async () => {
    await using mesh = await ticketMesh()
    const laptop = await mesh.add('laptop')
    await mesh.cloud.stop()
    await rm(mesh.folder('cloud/groups/mesh'))
    await assert.rejects(mesh.start('cloud'), { code: 'ERR_CORRUPT' })
    await repairData(mesh.folder('cloud'))
    await assert.rejects(mesh.start('cloud'), /has lost groups\/mesh/)
    await mesh.start('cloud', { createMesh: true, listen: mesh.listen })
    await mesh.reaches(laptop, 'cloud')
  })

  it('keeps the jobs of a mesh with access rules', async () => {
    const authority = [
      { effect: 'allow', action: 'vote', from: 'issuer', to: 'control-plane' },
      { effect: 'allow', action: 'host', from: 'worker', to: 'writer' },
      { effect: 'allow', action: 'send', from: 'web', to: 'writer' }
    ]
    await using mesh = await ticketMesh({ authority, controlPlane: { expect: 1 } })
    const web = await mesh.add('front', { role: 'web' }, { authority, dataDir: undefined })
    const { id } = await (await web.agent('app')).send('writer', 2, { durable: 'replicated' })
    const worker = await mesh.add('pod', { role: 'worker' }, { authority, dataDir: undefined })
    await worker.agent('writer', { receive: ({ data }) => 2 * data })
    assert.equal(await web.jobs.result('writer', id), 4)
  })
})
