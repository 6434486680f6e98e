import assert from 'node:assert/strict'
import { atom, tuple } from '../../protocols/distributed-erlang/index.ts'
import { Atom, type Term, Tuple } from '../../protocols/envelope/erlang-term/terms.ts'
import { type Agent, createNode, type Node } from '../../src/index.ts'
import { type Beam, startBeam } from '../kit/beam.ts'
import { startPortMapper } from '../kit/port-mapper.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const PHOENIX = 'phoenix@127.0.0.1'
const SHOP = 'shop@127.0.0.1'
const DEPOT = 'depot@127.0.0.1'
const COOKIE = 'a secret'

const erlangNode = (name: string, env: NodeJS.ProcessEnv, cookie = COOKIE) =>
  startBeam(['-name', name, '-setcookie', cookie], env)

/** A process that stores its messages and answers calls like a `gen_server`. */
const KEEPER = `
  Keeper = fun Loop(Kept) -> receive
    {'$gen_call', From, kept} -> gen_server:reply(From, lists:reverse(Kept)), Loop([]);
    {'$gen_call', From, {double, N}} -> gen_server:reply(From, {ok, N * 2}), Loop(Kept);
    {'$gen_call', _, crash} -> exit(crashed);
    {'$gen_call', _, silence} -> Loop(Kept);
    {'$gen_call', From, Other} -> gen_server:reply(From, Other), Loop(Kept);
    Other -> Loop([Other | Kept])
  end end,
  register(NAME, spawn(fun() -> Keeper([]) end))`
const keeper = (name: string) => KEEPER.replace('NAME', name)
const is = (name: string) => new Atom(name)

needs('erl', 'epmd').describe('a node among Erlang nodes', () => {
  let mapper: Awaited<ReturnType<typeof startPortMapper>>
  let shop: Beam
  let depot: Beam
  let node: Node
  let planner: Agent
  const received: unknown[] = []

  before(async () => {
    mapper = await startPortMapper()
    ;[shop, depot] = await Promise.all([erlangNode(SHOP, mapper.env), erlangNode(DEPOT, mapper.env)])
    await Promise.all([shop.run(keeper('stock')), depot.run(keeper('stock'))])
    const peers = { [SHOP]: { agents: ['stock'] }, [DEPOT]: { agents: ['stock'] } }
    const erlang = { name: PHOENIX, cookie: COOKIE, epmdPort: mapper.port, peers }
    node = await createNode({ transports: { erlang } })
    planner = await node.agent('planner', {
      receive: ({ type, data }) => void received.push(type === 'phoenix.agent.message.send' ? data : [type, data]),
      handle: {
        double: ({ data }) => (data as number) * 2,
        fail: () => assert.fail('out of paper'),
        wait: (_, { signal }) =>
          new Promise((resolve) => signal.addEventListener('abort', () => resolve(received.push('left')))),
        '*': ({ data }) => data
      }
    })
  })
  after(async () => {
    await node?.stop()
    await Promise.all([shop?.kill(), depot?.kill()])
    await mapper?.[Symbol.asyncDispose]()
  })
  beforeEach(() => {
    received.length = 0
  })

  const comes = (count: number) => until('the sent messages', () => received.length >= count)

  it('is discovered as a hidden node', async () => {
    assert.deepEqual(await shop.run(`net_adm:ping('${PHOENIX}')`), is('pong'))
    assert.deepEqual(await depot.run(`net_kernel:connect_node('${PHOENIX}')`), true)
    assert.deepEqual(
      await shop.run(`{lists:member('${PHOENIX}', nodes()), lists:member('${PHOENIX}', nodes(hidden))}`),
      new Tuple([false, true])
    )
  })

  it('does not take part in global name registration', async () => {
    await shop.run(
      `pong = net_adm:ping('${DEPOT}'), ok = global:sync(), yes = global:register_name(till, whereis(init))`
    )
    assert.equal(await depot.run(`ok = global:sync(), node(global:whereis_name(till)) =:= '${SHOP}'`), true)
  })

  describe('from Erlang to agents', () => {
    it('receives messages sent to a name in order', async () => {
      await shop.run(`[{planner, '${PHOENIX}'} ! N || N <- lists:seq(1, 3000)]`)
      await comes(3_000)
      assert.deepEqual(
        received,
        Array.from({ length: 3_000 }, (_, i) => i + 1)
      )
    })

    it('converts terms to data', async () => {
      await shop.run(`{planner, '${PHOENIX}'} ! #{id => 1, <<"sku">> => [<<"a">>, {ok, 1.5}], at => {'$date', 0}}`)
      await shop.run(`gen_server:cast({planner, '${PHOENIX}'}, {'order.placed', [nil]})`)
      await comes(2)
      assert.deepEqual(received, [{ id: 1, sku: ['a', ['ok', 1.5]], at: new Date(0) }, ['order.placed', [null]]])
    })

    it('answers calls and distinguishes failures from replies [fast]', async () => {
      const call = (what: string) => shop.run(`gen_server:call({planner, '${PHOENIX}'}, ${what})`)
      assert.equal(await call('{double, 21}'), 42)
      assert.deepEqual(await call('#{<<"x">> => 1}'), new Map([[new Uint8Array([120]), 1]]))
      const failure = (await call('fail')) as Tuple
      assert.deepEqual(failure.elements[0], is('error'))
      assert.match(String((failure.elements[1] as Tuple).elements[1]), /./)
    })

    it('drops only the message with an unconvertible term', async () => {
      const dropped = node.events()
      const answer = (await shop.run(`
        Deep = lists:foldl(fun(_, Inner) -> {Inner} end, leaf, lists:seq(1, 400)),
        monitor_node('${PHOENIX}', true),
        {planner, '${PHOENIX}'} ! Deep,
        Answer = gen_server:call({planner, '${PHOENIX}'}, Deep),
        receive {nodedown, _} = Down -> Down after 0 -> Answer end`)) as Tuple
      assert.deepEqual(answer.elements[0], is('error'))
      assert.deepEqual((answer.elements[1] as Tuple).elements[0], is('ERR_MALFORMED'))
      for await (const event of dropped) {
        if (event.kind !== 'dropped') continue
        assert.deepEqual([event.agent, event.peer, event.code], ['planner', SHOP, 'ERR_MALFORMED'])
        break
      }
    })

    it('cancels abandoned calls', async () => {
      const asked = `catch gen_server:call({planner, '${PHOENIX}'}, wait, 100), ok`
      assert.deepEqual(await shop.run(asked), is('ok'))
      await comes(1)
      assert.equal(received.length, 1)
    })

    it('reports an unknown name immediately', async () => {
      const called = `try gen_server:call({nobody, '${PHOENIX}'}, x) catch exit:{Reason, _} -> Reason end`
      assert.deepEqual(await shop.run(called), is('noproc'))
    })

    it('notifies monitors when an agent closes', async () => {
      const agent = await node.agent('temp')
      const gone = shop.run(`R = monitor(process, {temp, '${PHOENIX}'}), self() ! up, receive up -> ok end,
        {planner, '${PHOENIX}'} ! watching, receive {'DOWN', R, process, {temp, _}, Reason} -> Reason end`)
      await comes(1)
      await agent.close()
      assert.deepEqual(await gone, is('shutdown'))
    })

    it('notifies linked processes when an agent closes', async () => {
      await shop.run(
        keeper('linker').replace(
          "{'$gen_call', From, kept}",
          "{'$gen_call', {Pid, _} = From, link} -> link(Pid), gen_server:reply(From, ok), Loop(Kept);\n {'$gen_call', From, kept}"
        )
      )
      const agent = await node.agent('tied')
      await agent.request({ name: 'linker', peer: SHOP }, atom('link'))
      assert.equal(await shop.run('is_pid(whereis(linker))'), true)
      await agent.close()
      await until('its end', async () => (await shop.run('whereis(linker)')) instanceof Atom)
    })

    it('refuses spawn requests', async () => {
      const spawned = `try erpc:call('${PHOENIX}', erlang, node, []) catch error:{erpc, Reason} -> Reason end`
      assert.deepEqual(await shop.run(spawned), is('notsup'))
    })
  })

  describe('from agents to Erlang', () => {
    const stock = { name: 'stock', peer: SHOP }

    const kept = (beam: Beam): Promise<Term> => beam.run('gen_server:call(stock, kept)')

    it('sends to a named process and confirms delivery', async () => {
      const receipt = await planner.send(stock, { text: 'é', items: [1, tuple(atom('ok'), null)] })
      assert.deepEqual([receipt.status, receipt.transport, receipt.peer], ['delivered', 'erlang', SHOP])
      await planner.send(stock, 1, { type: 'order.placed' })
      const expected = `gen_server:call(stock, kept) =:=
        [#{<<"text">> => <<"é"/utf8>>, <<"items">> => [1, {ok, nil}]}, {'$gen_cast', {'order.placed', 1}}]`
      assert.equal(await shop.run(expected), true)
    })

    it('keeps unacknowledged messages in order', async () => {
      for (let i = 0; i < 1_000; i++) await planner.send(stock, i, { delivery: 'at-most-once' })
      await planner.send(stock, 'end')
      assert.equal(await shop.run('gen_server:call(stock, kept) =:= lists:seq(0, 999) ++ [<<"end">>]'), true)
    })

    it('reports a missing process', async () => {
      await assert.rejects(planner.request({ name: 'nobody', peer: SHOP }, 1), { code: 'ERR_NO_RESPONDERS' })
      const once = { timeout: 2_000, maxRetries: 0 }
      await assert.rejects(planner.send({ name: 'nobody', peer: SHOP }, 1, once), /no process nobody|nobody has not/)
    })

    it('calls servers', async () => {
      const reply = await planner.request(stock, 21, { type: 'double' })
      assert.deepEqual([reply.data, reply.type, reply.source], [['ok', 42], 'double.reply', `erlang://${SHOP}/stock`])
      assert.match(reply.id, /^[0-9a-f-]{36}$/)
      assert.deepEqual((await planner.request(stock, tuple(atom('double'), 4))).data, ['ok', 8])
      const replies = await Promise.all(Array.from({ length: 300 }, (_, i) => planner.request(stock, i)))
      assert.deepEqual(
        replies.map(({ data }) => data),
        Array.from({ length: 300 }, (_, i) => i)
      )
      await assert.rejects(planner.request(stock, atom('silence'), { timeout: 100 }), { code: 'ERR_TIMEOUT' })
    })

    it('sends to a received pid and round-trips Erlang-only terms', async () => {
      await shop.run(`{planner, '${PHOENIX}'} ! {whereis(stock), make_ref(), fun lists:map/2}`)
      await comes(1)
      const [pid, ...rest] = received[0] as [{ $pid: string }, ...unknown[]]
      await planner.send({ name: pid.$pid, peer: SHOP }, [pid, ...rest])
      assert.equal(
        await shop.run(
          '[[P, R, F]] = gen_server:call(stock, kept), P =:= whereis(stock) andalso is_reference(R) andalso F =:= fun lists:map/2'
        ),
        true
      )
    })

    it('has an acknowledgement from each node that a broadcast goes to', async () => {
      await until('both', () => node.agents('stock').length === 2)
      const receipts = await planner.send('stock', 'closing', { to: 'all', timeout: 60_000 })
      assert.deepEqual(receipts.map(({ peer, status }) => [peer, status]).sort(), [
        [DEPOT, 'delivered'],
        [SHOP, 'delivered']
      ])
      for (const beam of [shop, depot]) assert.deepEqual(await kept(beam), [new Uint8Array(Buffer.from('closing'))])
    })

    it('transfers multi-MiB messages in both directions alongside small ones', async () => {
      const bytes = new Uint8Array(3 * 2 ** 20).fill(0xab)
      const large = planner.request(stock, { bytes })
      assert.equal((await planner.request(stock, 1)).data, 1)
      assert.deepEqual((await large).data, { bytes })
    })

    it('reports a server that crashes during a call', async () => {
      await shop.run(keeper('fragile'))
      const asked = planner.request({ name: 'fragile', peer: SHOP }, atom('crash'))
      await assert.rejects(asked, { code: 'ERR_HANDLER', message: /fragile ended: crashed/ })
    })
  })

  it('detects a dead node and reconnects when it restarts', async () => {
    const watching = depot.run(`monitor_node('${PHOENIX}', true), true`)
    assert.equal(await watching, true)
    const waiting = planner.request({ name: 'stock', peer: DEPOT }, atom('silence'))
    await planner.request({ name: 'stock', peer: DEPOT }, 1)
    await Promise.all([assert.rejects(waiting, { code: 'ERR_LINK_CLOSED' }), depot.kill()])
    await until('its end', () => node.agents('stock').every(({ peer }) => peer !== DEPOT))
    depot = await erlangNode(DEPOT, mapper.env)
    await depot.run(keeper('stock'))
    await until('its return', () => node.agents('stock').some(({ peer }) => peer === DEPOT))
    assert.equal((await planner.request({ name: 'stock', peer: DEPOT }, 2)).data, 2)
  })

  it('notifies Erlang when it stops', async () => {
    const other = await createNode({
      transports: { erlang: { name: 'short@127.0.0.1', cookie: COOKIE, epmdPort: mapper.port } }
    })
    const gone = shop.run(`pong = net_adm:ping('short@127.0.0.1'), monitor_node('short@127.0.0.1', true),
      {planner, '${PHOENIX}'} ! watching, receive {nodedown, Node} -> Node end`)
    await comes(1)
    await other.stop()
    assert.deepEqual(await gone, is('short@127.0.0.1'))
  })

  it('refuses connections to and from a node with another cookie', async () => {
    await using stranger = await erlangNode('stranger@127.0.0.1', mapper.env, 'another')
    const refusals: string[] = []
    const ended = new AbortController()
    const events = (async () => {
      for await (const event of node.events({ signal: ended.signal }))
        if (event.kind === 'refused' && 'code' in event) refusals.push(event.code)
    })()
    assert.deepEqual(await stranger.run(`net_adm:ping('${PHOENIX}')`), is('pang'))
    await until('the refusal', () => refusals.length > 0)
    assert.deepEqual(refusals, ['ERR_UNTRUSTED'])
    const peers = { 'stranger@127.0.0.1': {} }
    const erlang = { name: 'seeker@127.0.0.1', cookie: COOKIE, epmdPort: mapper.port, peers }
    await using seeker = await createNode({ transports: { erlang } })
    const agent = await seeker.agent('seeker')
    await assert.rejects(agent.request({ name: 'init', peer: 'stranger@127.0.0.1' }, 1), {
      code: 'ERR_PEER_UNREACHABLE'
    })
    ended.abort()
    await events
  })

  it('reports a missing port mapper or a name in use', async () => {
    const start = (name: string, epmdPort: number) =>
      createNode({ transports: { erlang: { name, cookie: COOKIE, epmdPort } } })
    await assert.rejects(start('lonely@127.0.0.1', 1), { code: 'ERR_LISTEN', message: /epmd -daemon/ })
    await assert.rejects(start(PHOENIX, mapper.port), { code: 'ERR_LISTEN', message: /that name/ })
  })
})
