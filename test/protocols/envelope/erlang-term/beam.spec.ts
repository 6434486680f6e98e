import assert from 'node:assert/strict'
import { inspect, isDeepStrictEqual } from 'node:util'
import fc from 'fast-check'
import { decodeTerm, encodeTerm } from '../../../../protocols/envelope/erlang-term/codec.ts'
import {
  Atom,
  BitString,
  Export,
  Float,
  ImproperList,
  Pid,
  Port,
  Reference,
  type Term,
  Tuple
} from '../../../../protocols/envelope/erlang-term/terms.ts'
import { type Beam, startBeam } from '../../../kit/beam.ts'
import { codePoint } from '../../../kit/code-points.ts'
import { needs } from '../../../kit/programs.ts'

/** `Random(N)` is a term of any kind that nests at most N levels. */
const RANDOM = `
  Byte = fun() -> rand:uniform(256) - 1 end,
  Bytes = fun(Most) -> rand:bytes(rand:uniform(Most + 1) - 1) end,
  Whole = fun() -> (1 bsl rand:uniform(80)) - 2 + rand:uniform(3) end,
  Atom = fun() -> list_to_atom([lists:nth(rand:uniform(6), [$a, $Z, $ , $\\x{e9}, $\\x{3b1}, $\\x{1f600}])
    || _ <- lists:seq(1, rand:uniform(5))]) end,
  Random = fun Random(N) ->
    Some = fun(Most) -> [Random(N - 1) || _ <- lists:seq(1, rand:uniform(Most + 1) - 1)] end,
    case rand:uniform(case N of 0 -> 16; _ -> 24 end) of
      1 -> Byte();
      2 -> Whole();
      3 -> -Whole();
      4 -> (1 bsl (8 * 255 - 2 + rand:uniform(4))) - Byte();
      5 -> rand:normal() * 1.0e10;
      6 -> float(Byte());
      7 -> lists:nth(rand:uniform(8), [-0.0, 0.0, 1.0e300, 5.0e-324, true, false, nil, '']);
      8 -> Atom();
      9 -> Bytes(40);
      10 -> Bits = Bytes(9), Size = max(0, bit_size(Bits) - rand:uniform(8) + 1), <<Cut:Size/bits, _/bits>> = Bits, Cut;
      11 -> binary_to_list(Bytes(300));
      12 -> lists:nth(rand:uniform(2), [self(), spawn(fun() -> ok end)]);
      13 -> make_ref();
      14 -> lists:nth(rand:uniform(length(erlang:ports())), erlang:ports());
      15 -> fun lists:map/2;
      16 -> list_to_atom(lists:duplicate(255, lists:nth(rand:uniform(3), [$x, $\\x{e9}, $\\x{1f600}])));
      17 -> Some(4);
      18 -> Some(3) ++ Random(N - 1);
      19 -> list_to_tuple(Some(4));
      20 -> maps:from_list([{Random(0), Random(N - 1)} || _ <- lists:seq(1, rand:uniform(4))]);
      21 -> lists:nth(rand:uniform(length(Funs)), Funs);
      22 -> maps:from_list([{Random(0), Random(0)} || _ <- lists:seq(1, rand:uniform(50))]);
      23 -> list_to_tuple(lists:duplicate(250 + rand:uniform(10), Byte()));
      24 -> [Random(N - 1) | Random(N - 1)]
    end
  end`

const word = fc.integer({ min: 0, max: 0xffff_ffff })
const name = fc.oneof(
  fc.string({ unit: codePoint, maxLength: 20 }).filter((text) => text.isWellFormed()),
  fc.constantFrom('ok', 'é'.repeat(255), '🐦'.repeat(255))
)
const node = fc.constantFrom('shop@127.0.0.1', 'b@host')
const atom = name.map((text) => (text === 'true' || text === 'false' ? text === 'true' : new Atom(text)))
const leaf: fc.Arbitrary<Term> = fc.oneof(
  fc.integer(),
  fc.maxSafeInteger(),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map((value) => (Number.isSafeInteger(value) ? value + 0 : value)),
  fc.integer().map((value) => new Float(value)),
  fc.bigInt().filter((value) => value > 2n ** 53n || value < -(2n ** 53n)),
  fc.constantFrom(new Float(-0), 2n ** 2040n, 2n ** 2040n - 1n, -(2n ** 70_000n), 2n ** 53n, -(2n ** 53n)),
  atom,
  fc.uint8Array({ maxLength: 80 }),
  fc.tuple(fc.integer({ min: 1, max: 7 }), fc.uint8Array({ minLength: 1, maxLength: 9 })).map(([bits, bytes]) => {
    bytes[bytes.length - 1]! &= 0xff << (8 - bits)
    return new BitString(bytes, bits)
  }),
  fc
    .tuple(node, word, word, word)
    .map(([at, id, serial, creation]) => new Pid(at, id >>> 4, serial >>> 19, creation || 1)),
  fc
    .tuple(node, fc.bigInt({ min: 0n, max: 2n ** 40n }), word)
    .map(([at, id, creation]) => new Port(at, id, creation || 1)),
  fc.tuple(node, word, fc.array(word, { minLength: 3, maxLength: 5 })).map(([at, creation, words]) => {
    return new Reference(at, creation || 1, [words[0]! >>> 14, ...words.slice(1)])
  }),
  fc.tuple(name, name, fc.nat(255)).map(([module, called, arity]) => new Export(module, called, arity))
)
const hexOf = (term: Term) => Buffer.from(encodeTerm(term)).toString('hex')
const anyTerm: fc.Arbitrary<Term> = fc.letrec<{ term: Term }>((tie) => ({
  term: fc.oneof(
    { depthSize: 'small', withCrossShrink: true },
    leaf,
    fc.array(tie('term'), { maxLength: 6 }),
    fc.array(tie('term'), { maxLength: 6 }).map((elements) => new Tuple(elements)),
    fc.array(fc.nat(255), { maxLength: 300 }),
    fc
      .tuple(fc.array(leaf, { minLength: 1, maxLength: 3 }), atom)
      .map(([items, tail]) => new ImproperList(items, tail)),
    fc
      .uniqueArray(fc.tuple(leaf, tie('term')), { maxLength: 5, selector: ([key]) => hexOf(key) })
      .map((entries) => new Map(entries))
  )
})).term

needs('erl').describe('Erlang terms and a real Erlang system', () => {
  let beam: Beam

  before(async () => {
    beam = await startBeam()
    // Created separately, because an evaluated fun captures all surrounding variables.
    const Funs = await beam.run('[fun(Y) -> {X, Y} end || X <- [1, abc, #{}]]')
    await beam.run(`${RANDOM}, persistent_term:put(terms, [Random(3) || _ <- lists:seq(1, 2000)])`, { Funs })
  })
  after(() => beam?.kill())

  for (const [options, reference] of [
    ['[]', '[{minor_version, 2}]'],
    ['[{minor_version, 0}]', '[{minor_version, 2}]'],
    ['[{minor_version, 1}]', '[{minor_version, 2}]'],
    ['[{minor_version, 2}]', '[{minor_version, 2}]'],
    ['[compressed]', '[{minor_version, 2}]'],
    ['[{compressed, 9}]', '[{minor_version, 2}]'],
    ['[deterministic]', '[deterministic, {minor_version, 2}]']
  ]) {
    it(`reads what term_to_binary(Term, ${options}) writes, and writes the same bytes`, async () => {
      const pairs = (await beam.run(
        `[{term_to_binary(T, ${options}), term_to_binary(T, ${reference})} || T <- persistent_term:get(terms)]`
      )) as Tuple[]
      assert.equal(pairs.length, 2_000)
      for (const { elements } of pairs) {
        const [written, expected] = elements as [Uint8Array, Uint8Array]
        const again = encodeTerm(decodeTerm(written))
        if (Buffer.compare(expected, again) !== 0) assert.fail(inspect([decodeTerm(expected), decodeTerm(again)]))
      }
    })
  }

  it('writes what binary_to_term reads as the same terms', async () => {
    const terms = fc.sample(anyTerm, 5_000)
    const back = await beam.run('[term_to_binary(binary_to_term(Bytes), [{minor_version, 2}]) || Bytes <- All]', {
      All: terms.map((term, i) => encodeTerm(term, { compressed: i % 10 }))
    })
    for (const [i, bytes] of (back as Uint8Array[]).entries()) {
      // `deepEqual` takes minutes to diff a large term.
      if (!isDeepStrictEqual(decodeTerm(bytes), terms[i])) assert.fail(inspect([terms[i], decodeTerm(bytes)]))
    }
  })

  it('agrees with Erlang on each value', async () => {
    const same = `X =:= {1, 1.0, 1.5, -1, 1 bsl 70, true, ok, <<"text é"/utf8>>, <<1, 2>>, <<5:3>>, [1, 2], [a | b], #{k => []},
      "abc", fun lists:map/2}`
    const X = new Tuple([
      ...[1, new Float(1), 1.5, -1, 2n ** 70n, true, new Atom('ok'), 'text é', new Uint8Array([1, 2])],
      ...[new BitString(new Uint8Array([0xa0]), 3), [1, 2], new ImproperList([new Atom('a')], new Atom('b'))],
      ...[new Map([[new Atom('k'), []]]), [97, 98, 99], new Export('lists', 'map', 2)]
    ])
    assert.equal(await beam.run(same, { X }), true)
  })

  it('round-trips funs, pids and references', async () => {
    const held = await beam.run('X = 41, {fun() -> X + 1 end, self(), make_ref()}')
    assert.equal(
      await beam.run('{F, P, R} = Held, is_pid(P) andalso is_reference(R) andalso F() =:= 42', { Held: held }),
      true
    )
  })
})
