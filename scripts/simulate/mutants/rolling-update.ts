/** Mutants of the rule by which a voter is ready, and may stop. */

import type { Mutant } from './types.ts'

const guarantee = 'a rolling update loses nothing'
const scenario = 'rolling-update'
const RULE = 'src/consensus/core/control-plane/voter-rule.ts'
const SURVEY = 'src/consensus/voter-survey.ts'

export const rollingUpdate: readonly Mutant[] = [
  {
    name: 'a voter that lacks payloads has caught up',
    guarantee,
    scenario,
    soon: true,
    file: SURVEY,
    find: "if (!isComplete) state = 'copying'",
    replace: ''
  },
  {
    name: 'a voter without a leader is always ready',
    guarantee,
    scenario,
    file: RULE,
    find: 'return hasMajority(own, reports) ||',
    replace: "return own.state === 'following' || own.state === 'copying' ||"
  },
  {
    name: 'a voter with an empty disk is ready without a majority',
    guarantee,
    scenario,
    file: RULE,
    find: "lag === 'empty' || ",
    replace: ''
  },
  {
    name: 'a starting voter does not look for the others',
    guarantee,
    scenario,
    file: RULE,
    find: 'uptime < SEARCH_MS',
    replace: 'uptime < 0'
  },
  {
    name: 'a voter needs a majority to be ready',
    guarantee,
    scenario,
    file: RULE,
    find: 'return hasMajority(own, reports) ||',
    replace: 'return true || '
  },
  {
    name: 'a survivor must catch up again when it loses its leader',
    guarantee,
    scenario,
    file: RULE,
    find: "(state === 'following' || state === 'leaderless') &&",
    replace: "state === 'following' &&"
  },
  {
    name: 'a voter that is behind has caught up',
    guarantee,
    scenario,
    file: RULE,
    find: 'report.applied < target',
    replace: 'false'
  },
  {
    name: 'a voter counts itself when it asks to stop',
    guarantee,
    scenario,
    file: RULE,
    find: 'peer !== self && lag === undefined',
    replace: 'lag === undefined'
  },
  {
    name: 'a voter that does not answer has caught up',
    guarantee,
    scenario,
    file: RULE,
    find: 'peer !== self && lag === undefined',
    replace: "peer !== self && (lag === undefined || lag === 'silent')"
  },
  {
    name: 'a standby is ready while a voter is gone',
    guarantee,
    scenario,
    file: RULE,
    find: '!this.isOpen && (isNew',
    replace: 'false && (isNew'
  },
  {
    name: 'a new standby is ready without a majority',
    guarantee,
    scenario,
    file: RULE,
    find: '(isNew || hasMajority',
    replace: '(hasMajority'
  },
  { name: 'a learner has caught up', guarantee, scenario, file: SURVEY, find: "state = 'learner'", replace: 'void 0' }
]
