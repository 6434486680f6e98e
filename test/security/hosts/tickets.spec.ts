import assert from 'node:assert/strict'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { decodeTicket, encodeTicket } from '../../../protocols/invitations/codec.ts'
import { createNode } from '../../../src/index.ts'
import { within } from '../../cli/phoenix.ts'
import { record } from '../../kit/record.ts'
import { until } from '../../kit/until.ts'
import { DAY, refusal, ticketMesh } from './kit.ts'

describe('the text of a ticket', () => {
  const issuer = '12D3KooWRRmckCUzbFNejrButRvfpsqeTeJJEKRjab1Rch2Hs1jA'
  const ticket = { secret: new Uint8Array(16).fill(7), issuer, expiresAt: 1e12, addresses: ['/dns/a.example/tcp/4001'] }
  const text = encodeTicket(ticket)
  const problem = (reason) => ({ code: 'ERR_CONFIG', details: { key: 'join', reason } })

  it('survives line breaks, quotes and invisible characters', () => {
    assert.deepEqual(decodeTicket(`\ufeff"${text.replace(/.{40}/g, '$&\r\n  \u200b')}"\r\n`), ticket)
  })

  it('is reported as cut at every length', () => {
    for (let end = 1; end < text.length; end++) assert.throws(() => decodeTicket(text.slice(0, end)), problem('cut'))
  })

  it('is reported as damaged after a change of any character', () => {
    for (let at = text.indexOf('_') + 1; at < text.length; at++) {
      const changed = text.slice(0, at) + (text[at] === 'A' ? 'B' : 'A') + text.slice(at + 1)
      assert.throws(() => decodeTicket(changed), problem('damaged'))
    }
  })

  it('never starts an open node when it is unusable', async () => {
    const texts = { empty: '', invalid: text.slice(5), newer: text.replace('1_', '2_') }
    for (const [reason, join] of Object.entries(texts)) await assert.rejects(createNode({ join }), problem(reason))
    assert.match((await within(['start', '--no-data'], { PHOENIX_JOIN: '' })).stderr, /The ticket is empty/)
  })

  it('is not printed by a command that gets it in the wrong place', async () => {
    const commands = [
      ['--join', text, '--print-config'],
      ['--bootstrap', text],
      [text],
      [`--joim=${text}`],
      ['--listen', text],
      ['--create-mesh', '--join', text]
    ]
    for (const args of commands) {
      const { stdout, stderr } = await within(['start', '--no-data', ...args])
      assert.match(stdout + stderr, /\(secret\)|ERR_/)
      assert.ok(!(stdout + stderr).includes(text.slice(11, 30)), stdout + stderr)
    }
  })
})

describe('a ticket', () => {
  it('admits one host with its role, and no stranger', async () => {
    await using mesh = await ticketMesh()
    const join = await mesh.ticket({ role: 'worker' })
    const laptop = await mesh.start('laptop', { join })
    await mesh.reaches(laptop, 'cloud')
    await assert.rejects(mesh.start('second', { join }), refusal('used'))
    await using stranger = await createNode({ bootstrap: laptop.multiaddrs, logger: false })
    await record(stranger.events()).first(({ kind }) => kind === 'admission-refused')
    assert.deepEqual(
      mesh.cloud.peers().map(({ name, role }) => [name, role]),
      [['laptop', 'worker']]
    )
    assert.equal('getMetadata' in Reflect, false)
  })

  it('admits one of several hosts that use it at once, also after a restart [slow]', async () => {
    await using mesh = await ticketMesh()
    const join = await mesh.ticket()
    const results = await Promise.allSettled(['a', 'b', 'c', 'd'].map((name) => mesh.start(name, { join })))
    assert.deepEqual(results.map((one) => one.reason?.details.reason).sort(), ['used', 'used', 'used', undefined])
    await mesh.cloud.stop()
    await mesh.start('cloud')
    await assert.rejects(mesh.start('e', { join }), refusal('used'))
  })

  it('says whether it is wrong, withdrawn or expired [slow]', async () => {
    await using mesh = await ticketMesh()
    const [one, other] = [await mesh.ticket(), await mesh.ticket()]
    const wrong = encodeTicket({ ...decodeTicket(one), secret: new Uint8Array(16) })
    await assert.rejects(mesh.start('a', { join: wrong }), refusal('wrong'))
    await mesh.cloud.hosts.withdraw(one)
    await assert.rejects(mesh.start('a', { join: one }), refusal('withdrawn'))
    mesh.setClock(DAY / 24)
    const extended = encodeTicket({ ...decodeTicket(other), expiresAt: Date.now() + DAY })
    await assert.rejects(mesh.start('a', { join: extended }), refusal('expired'))
    assert.deepEqual(
      (await mesh.cloud.hosts.tickets()).map(({ state }) => state),
      ['withdrawn', 'expired']
    )
    await mesh.reaches(await mesh.add('a'), 'cloud')
  })

  it('serves containers, lists only those that run, and can take all of them back [slow]', async () => {
    await using mesh = await ticketMesh()
    const { ticket, id } = await mesh.cloud.hosts.invite({ reusable: true, expires: '90d' })
    const containers = await Promise.all([1, 2, 3].map(() => mesh.start('pod', { join: ticket, dataDir: undefined })))
    await mesh.cloud.ready({ peers: 3 })
    await assert.rejects(mesh.cloud.hosts.remove('pod'), /3 hosts are named "pod", so none was removed/)
    for (const container of containers.slice(1)) await container.stop()
    await until('the list to shrink', async () => String(await mesh.names()) === 'cloud,pod')
    assert.equal((await mesh.cloud.hosts.withdraw(id, { removeHosts: true })).length, 3)
    assert.equal(await mesh.pings(containers[0], 'cloud'), false)
  })

  it('appears in no log, configuration or file [slow]', async () => {
    const lines = []
    const write = (...entry) => lines.push(inspect(entry, { depth: 9 }))
    const logger = { debug: write, info: write, warn: write, error: write }
    await using mesh = await ticketMesh({ logger })
    const ticket = await mesh.ticket()
    const laptop = await mesh.start('laptop', { join: ticket, logger })
    write(laptop.config, await mesh.start('second', { join: ticket, logger }).catch((error) => error))
    await Promise.all([laptop.stop(), mesh.cloud.stop()])
    const entries = await readdir(mesh.folder(''), { recursive: true, withFileTypes: true })
    const files = entries.filter((one) => one.isFile()).map((one) => readFile(join(one.parentPath, one.name)))
    const all = Buffer.concat([Buffer.from(lines.join()), ...(await Promise.all(files))])
    assert.ok(all.includes('host-joined'))
    const secret = Buffer.from(decodeTicket(ticket).secret)
    for (const form of [secret, secret.toString('hex'), ticket.slice(11, 50)]) assert.ok(!all.includes(form))
  })

  it('is refused for bad options, before anything is stored', async () => {
    await using mesh = await ticketMesh()
    const roles = ['', 'issuer', '*', '*.web', 'two words', 'bär', String(mesh.cloud.peerId)].map((role) => ({ role }))
    for (const options of [...roles, { expires: 'soon' }, { expires: 0 }, { addresses: ['0.0.0.0:1'] }, { uses: 2 }])
      await assert.rejects(mesh.cloud.hosts.invite(options), { code: 'ERR_CONFIG' }, inspect(options))
    assert.deepEqual(await mesh.cloud.hosts.tickets(), [])
    await assert.rejects(createNode({ createMesh: true }), /needs a dataDir/)
  })
})
