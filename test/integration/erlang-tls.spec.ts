import assert from 'node:assert/strict'
import { join } from 'node:path'
import { Atom } from '../../protocols/envelope/erlang-term/terms.ts'
import { type Agent, createNode, type Node, type NodeEvent } from '../../src/index.ts'
import { AUTHORITY, CertificateAuthority } from '../../src/system/tls/certificate-authority.ts'
import { type Beam, startBeam } from '../kit/beam.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'
import { type Recording, record } from '../kit/record.ts'

const COOKIE = 'a secret'
const PHOENIX = 'phoenix@127.0.0.1'
const VAULT = 'vault@127.0.0.1'
const SERVER = `register(safe, spawn(fun Loop() -> receive {'$gen_call', From, What} -> gen_server:reply(From, What), Loop() end end))`

needs('erl', 'epmd').describe('a node among Erlang nodes that speak TLS [slow]', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let authority: CertificateAuthority
  let mapper: Awaited<ReturnType<typeof startPortMapper>>
  let vault: Beam
  let node: Node
  let clerk: Agent
  let events: Recording<NodeEvent>

  const ca = (): string => join(folder.path, AUTHORITY.cert)
  /** Starts a real Erlang node with a certificate for these names. It verifies its peers. */
  const startSecure = async (name: string, ...names: string[]): Promise<Beam> => {
    const { cert, key } = await authority.issue(name.split('@')[0]!, names, 9)
    const options = ['server', 'client'].flatMap((side) => [
      ...[`${side}_certfile`, cert, `${side}_keyfile`, key, `${side}_cacertfile`, ca(), `${side}_verify`, 'verify_peer']
    ])
    const flags = ['-name', name, '-setcookie', COOKIE, '-proto_dist', 'inet_tls', '-ssl_dist_opt', ...options]
    return startBeam([...flags, 'server_fail_if_no_peer_cert', 'true'], mapper.env)
  }
  const safe = (data: unknown) => clerk.request({ name: 'safe', peer: VAULT }, data)

  before(async () => {
    folder = await temporaryFolder()
    authority = await CertificateAuthority.create(folder.path, 'tests', 30)
    mapper = await startPortMapper()
    vault = await startSecure(VAULT, '127.0.0.1')
    await vault.run(SERVER)
    const own = await authority.issue('phoenix', ['127.0.0.1'], 9)
    const tls = { ...own, ca: ca(), crl: join(folder.path, AUTHORITY.crl) }
    node = await createNode({ transports: { erlang: { name: PHOENIX, cookie: COOKIE, epmdPort: mapper.port, tls } } })
    events = record(node.events())
    clerk = await node.agent('clerk', { handle: { '*': ({ data }) => data } })
  })
  after(async () => {
    await node?.stop()
    await vault?.kill()
    await mapper?.[Symbol.asyncDispose]()
    await folder[Symbol.asyncDispose]()
  })

  it('exchanges requests with mutual authentication', async () => {
    assert.equal((await safe('over TLS')).data, 'over TLS')
    assert.equal(await vault.run(`gen_server:call({clerk, '${PHOENIX}'}, 7)`), 7)
  })

  it('rejects a peer that has only the cookie', async () => {
    await using plain = await startBeam(['-name', 'plain@127.0.0.1', '-setcookie', COOKIE], mapper.env)
    assert.deepEqual(await plain.run(`net_adm:ping('${PHOENIX}')`), new Atom('pang'))
    await events.first((event) => event.kind === 'refused' && 'protocol' in event && event.protocol === 'erlang')
  })

  it('rejects a certificate for another host', async () => {
    await using intruder = await startSecure('intruder@127.0.0.1', 'intruder.example')
    await intruder.run(`net_adm:ping('${PHOENIX}')`)
    await events.first((event) => event.kind === 'refused' && 'message' in event && /another host/.test(event.message))
    assert.ok(!node.agents().some(({ peer }) => String(peer).startsWith('intruder')))
    assert.equal((await safe('still')).data, 'still')
  })

  it('keeps connections when rotating its certificate, and drops peers that are no longer trusted', async () => {
    let lost = false
    const down = vault.run(`monitor_node('${PHOENIX}', true), receive {nodedown, _} -> gone end`)
    void down.then(() => (lost = true))
    await authority.issue('phoenix', ['127.0.0.1'], 9)
    await events.first((event) => event.kind === 'certificate-reloaded')
    assert.equal((await safe('as before')).data, 'as before')
    assert.ok(!lost)
    await authority.revoke(join(folder.path, 'vault.crt'))
    assert.deepEqual(await down, new Atom('gone'))
    assert.deepEqual(await vault.run(`net_adm:ping('${PHOENIX}')`), new Atom('pang'))
    await assert.rejects(clerk.request({ name: 'safe', peer: VAULT }, 1, { timeout: 2_000 }))
  })
})
