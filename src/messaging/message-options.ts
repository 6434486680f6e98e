/** The option names common to sends, requests and publications, used to reject unknown options. */
export const MESSAGE_OPTIONS: readonly string[] = [
  'type',
  'id',
  'subject',
  'time',
  'datacontenttype',
  'dataschema',
  'extensions',
  'trace',
  'priority',
  'consistency',
  'latency',
  'ordering',
  'group',
  'ttl',
  'delegation'
]
