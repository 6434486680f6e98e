/** prom-client has no type declarations for its single collectors. */
declare module 'prom-client/lib/metrics/*'
