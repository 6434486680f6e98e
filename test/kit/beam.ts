/** Runs a real Erlang VM that evaluates expressions for tests. */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Duplex } from 'node:stream'
import { decodeTerm, encodeTerm } from '../../protocols/envelope/erlang-term/codec.ts'
import { type Atom, type Term, Tuple } from '../../protocols/envelope/erlang-term/terms.ts'

/** Evaluates each request from descriptor 3 in its own Erlang process, and exits with the parent. */
const LOOP = `
  process_flag(trap_exit, true),
  Port = open_port({fd, 3, 3}, [binary, {packet, 4}]),
  Answer = fun(Call, Source, Given) ->
    Result = try
      {ok, Tokens, _} = erl_scan:string(unicode:characters_to_list(Source)),
      {ok, Expressions} = erl_parse:parse_exprs(Tokens),
      {value, Value, _} = erl_eval:exprs(Expressions, [{binary_to_atom(Name), Term} || {Name, Term} <- Given]),
      {ok, Value}
    catch Class:Reason:Stack -> {Class, unicode:characters_to_binary(io_lib:format("~p ~p", [Reason, Stack]))} end,
    port_command(Port, term_to_binary({Call, Result}))
  end,
  (fun Loop() ->
    receive
      {Port, {data, Bytes}} ->
        {Call, Source, Given} = binary_to_term(Bytes),
        spawn(fun() -> Answer(Call, Source, Given) end),
        Loop();
      {'EXIT', Port, _} -> halt(0)
    end
  end)().`

/**
 * @example
 * await using beam = await startBeam(['-name', 'shop@127.0.0.1'])
 * await beam.run('X + 1', { X: 1 })     // 2
 */
export class Beam implements AsyncDisposable {
  readonly #child: ChildProcess
  readonly #pipe: Duplex
  readonly #calls = new Map<number, PromiseWithResolvers<Term>>()
  #next = 0
  #chunks: Buffer[] = []
  #missing = 4

  constructor(flags: readonly string[], env: NodeJS.ProcessEnv) {
    const args = ['-noinput', '-noshell', ...flags, '-eval', LOOP]
    this.#child = spawn('erl', args, {
      stdio: ['ignore', 'inherit', 'inherit', 'pipe'],
      env: { ...process.env, ...env }
    })
    this.#pipe = this.#child.stdio[3] as Duplex
    this.#pipe.on('data', (bytes: Buffer) => this.#read(bytes))
    this.#pipe.on('error', () => {})
    this.#child.on('error', (error) => this.#gone(error))
    this.#child.on('exit', (code, signal) => this.#gone(new Error(`the Erlang system ended with ${code ?? signal}`)))
  }

  get pid(): number {
    return this.#child.pid!
  }

  /** Evaluates `source` with the variables in `given`, and returns the last expression's value. */
  run(source: string, given: Record<string, Term> = {}): Promise<Term> {
    const call = this.#next++
    const answer = Promise.withResolvers<Term>()
    this.#calls.set(call, answer)
    const bound = Object.entries(given).map((entry) => new Tuple(entry))
    const bytes = encodeTerm(new Tuple([call, `${source}.`, bound]))
    const head = Buffer.alloc(4)
    head.writeUInt32BE(bytes.length)
    this.#pipe.write(Buffer.concat([head, bytes]))
    return answer.promise
  }

  async kill(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return
    const exit = once(this.#child, 'exit')
    this.#child.kill('SIGKILL')
    await exit
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill()
  }

  #read(bytes: Buffer): void {
    this.#chunks.push(bytes)
    this.#missing -= bytes.length
    if (this.#missing > 0) return
    let rest = Buffer.concat(this.#chunks)
    while (rest.length >= 4 && rest.length >= 4 + rest.readUInt32BE()) {
      const end = 4 + rest.readUInt32BE()
      this.#answered(decodeTerm(rest.subarray(4, end)) as Tuple)
      rest = rest.subarray(end)
    }
    this.#chunks = [rest]
    this.#missing = (rest.length < 4 ? 4 : 4 + rest.readUInt32BE()) - rest.length
  }

  #answered({ elements: [call, result] }: Tuple): void {
    const answer = this.#calls.get(call as number)!
    this.#calls.delete(call as number)
    const [outcome, value] = (result as Tuple).elements as [Atom, Term]
    if (outcome.name === 'ok') answer.resolve(value)
    else answer.reject(new Error(`${outcome.name}: ${Buffer.from(value as Uint8Array)}`))
  }

  #gone(error: Error): void {
    for (const answer of this.#calls.values()) answer.reject(error)
    this.#calls.clear()
  }
}

/** Starts an Erlang VM and resolves once it answers. */
export async function startBeam(flags: readonly string[] = [], env: NodeJS.ProcessEnv = {}): Promise<Beam> {
  const beam = new Beam(flags, env)
  await beam.run('ok')
  return beam
}
