/** Baseline: requests and messages between two Erlang nodes, in compiled Erlang. */
import { type Beam, startBeam } from '../../../test/kit/beam.ts'
import { startPortMapper } from '../../../test/kit/port-mapper.ts'
import { peakMiBOf } from '../harness/other-process.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Job, Solo } from '../harness/types.ts'

/** The `sink` process counts messages and echoes requests. */
const SINK = `
-module(sink).
-export([start/0, flood/3, ask/4]).
start() -> register(sink, spawn(fun() -> count(0) end)).
count(N) ->
  receive
    {'$gen_call', From, counted} -> gen_server:reply(From, N), count(0);
    {'$gen_call', From, Question} -> gen_server:reply(From, Question), count(N);
    _ -> count(N + 1)
  end.
flood(To, Payload, N) -> send(To, Payload, N), N = gen_server:call(To, counted, infinity).
send(_, _, 0) -> ok;
send(To, Payload, N) -> To ! Payload, send(To, Payload, N - 1).
ask(To, Payload, N, Many) ->
  Self = self(),
  [spawn_link(fun() -> ask(To, Payload, N div Many), Self ! done end) || _ <- lists:seq(1, Many)],
  [receive done -> ok end || _ <- lists:seq(1, Many)],
  N.
ask(_, _, 0) -> ok;
ask(To, Payload, N) -> Payload = gen_server:call(To, Payload, infinity), ask(To, Payload, N - 1).
`

const LOAD = `
  Forms = fun Next(Text, Line) ->
    case erl_scan:tokens([], Text, Line) of
      {done, {ok, Tokens, End}, Rest} -> {ok, Form} = erl_parse:parse_form(Tokens), [Form | Next(Rest, End)];
      _ -> []
    end
  end,
  {ok, sink, Code} = compile:forms(Forms(binary_to_list(Source), 1)),
  {module, sink} = code:load_binary(sink, "sink.erl", Code), sink:start()`

export const COOKIE = 'bench'
export const SINK_NODE = 'sink@127.0.0.1'

/** Runs `use` with a port mapper and an Erlang node that hosts a `sink`. */
export async function withSink<T>(use: (sink: Beam, mapper: { port: number }) => Promise<T>): Promise<T> {
  await using mapper = await startPortMapper()
  await using sink = await erlangNode(SINK_NODE, mapper.env)
  return await use(sink, mapper)
}

async function erlangNode(name: string, env: NodeJS.ProcessEnv): Promise<Beam> {
  const node = await startBeam(['-name', name, '-setcookie', COOKIE], env)
  await node.run(LOAD, { Source: SINK })
  return node
}

/** Runs the job and measures the resource use of both sides. */
export async function timed(job: Job, pids: number[], run: (messages: number) => Promise<unknown>) {
  await run(job.warmUp)
  const watch = new Stopwatch(pids)
  await run(job.messages)
  const { seconds, cpuSeconds } = watch
  return { messages: job.messages, seconds, cpuSeconds, peakMiB: pids.reduce((sum, pid) => sum + peakMiBOf(pid), 0) }
}

export const erlangNodes: Solo = (job) =>
  withSink(async (sink, { port }) => {
    await using source = await erlangNode('source@127.0.0.1', { ERL_EPMD_PORT: String(port) })
    const given = { Payload: new Uint8Array(job.bytes) }
    const call = (messages: number) =>
      job.pattern === 'requests'
        ? `sink:ask({sink, '${SINK_NODE}'}, Payload, ${messages}, ${job.inFlight})`
        : `sink:flood({sink, '${SINK_NODE}'}, Payload, ${messages})`
    return await timed(job, [sink.pid, source.pid], (messages) => source.run(call(messages), given))
  })
