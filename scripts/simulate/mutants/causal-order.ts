/** Mutants of causal ordering. */

import type { Mutant } from './types.ts'

const guarantee = 'causal order'
const scenario = 'causal'

export const causalOrder: readonly Mutant[] = [
  {
    name: 'messages never wait for their dependencies',
    guarantee,
    scenario,
    soon: true,
    file: 'src/causality/core/causal-buffer.ts',
    find: `if (stamp.previous > source.passed) return 'wait'
    if (source.highest > source.passed && source.before(number) > source.passed) return 'wait'
    const isDeferred = stamp.repeats && stamp.elsewhere`,
    replace: 'const isDeferred = true'
  },
  {
    name: 'a message does not wait for its predecessor from the same node',
    guarantee,
    scenario,
    file: 'src/causality/core/causal-buffer.ts',
    find: "if (stamp.previous > source.passed) return 'wait'",
    replace: ''
  },
  {
    name: 'the first dependency of a message is not checked',
    guarantee,
    scenario,
    soon: true,
    file: 'src/causality/core/transitive-dependencies.ts',
    find: 'for (let i = 0; i < count; i++) {\n      const dependency = changes[i]!\n      const source',
    replace: 'for (let i = 1; i < count; i++) {\n      const dependency = changes[i]!\n      const source'
  },
  {
    name: 'the dependencies of an immediately delivered message are not inherited',
    guarantee,
    scenario,
    file: 'src/causality/core/causal-buffer.ts',
    find: 'else if (count > 0) stamp.elsewhere = this.#transitive.inherit(stamp.changes, count, now)',
    replace: ''
  },
  {
    name: 'the dependencies of a held message are not inherited',
    guarantee,
    scenario,
    file: 'src/causality/core/causal-buffer.ts',
    find: 'this.#transitive.inherit(what.dependencies, what.dependencies.length, now)',
    replace: ''
  },
  {
    name: "a publication is missing from its subscriber's causal history",
    guarantee,
    scenario,
    soon: true,
    file: 'src/causality/core/transitive-dependencies.ts',
    find: 'changes: all,\n    count: count + 1,\n    told: count + 1',
    replace: 'changes: changes.slice(0, count), count, told: count'
  },
  {
    name: 'a held message is released once its first dependency arrives',
    guarantee,
    scenario,
    file: 'src/causality/core/causal-buffer.ts',
    find: 'if (unmet !== undefined) this.#waitFor(next, unmet, now)\n        else this.#complete(next, now, sink)',
    replace: 'this.#complete(next, now, sink)'
  },
  {
    name: "a node's own publications are missing from its causal history",
    guarantee,
    scenario,
    file: 'src/causality/core/causal-sender.ts',
    find: 'this.history.set(own, number, now)',
    replace: ''
  },
  {
    name: 'a publication on another topic does not list the recipients of the previous one',
    guarantee,
    scenario,
    file: 'src/causality/core/causal-sender.ts',
    find: 'this.history.set(own, publication.number, publication.updatedAt)',
    replace: ''
  },
  {
    name: 'a host does not wait for a recipient list that names it',
    guarantee,
    scenario,
    file: 'src/causality/core/transitive-dependencies.ts',
    find: '? Role.listed : Role.others',
    replace: '? Role.others : Role.others'
  },
  {
    name: "a node's own sends are missing from its causal history",
    guarantee,
    scenario,
    file: 'src/causality/core/causal-sender.ts',
    find: 'this.history.set(target.own, number, now)',
    replace: ''
  },
  {
    name: 'a dependency on a publication with two delivery paths waits for only one',
    guarantee,
    scenario,
    file: 'src/causality/core/transitive-dependencies.ts',
    find: 'if (reliable !== undefined && reliable.passed < dependency.number) return false',
    replace: ''
  },
  {
    name: "a publication's stamp omits its second delivery path",
    guarantee,
    scenario,
    file: 'src/pubsub/topic-routes.ts',
    find: 'publicationKind(isBroadcast, reliable !== undefined)',
    replace: 'publicationKind(isBroadcast, reliable !== undefined && !once)'
  },
  {
    name: 'a run of publications continues after another message',
    guarantee,
    scenario,
    file: 'src/pubsub/direct/direct-way.ts',
    find: 'run?.version !== version ||',
    replace: 'run === undefined ||'
  },
  {
    name: 'a retransmission omits the dependencies of the first attempt',
    guarantee,
    scenario,
    file: 'src/causality/core/causal-sender.ts',
    find: 'stamp.again = [...dependencies, ...others]',
    replace: 'stamp.again = others'
  }
]
