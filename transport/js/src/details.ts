// The details of an ERROR message. They are apart from errors.ts, because the other bundles need them, and must not
// have their own copy of WampError.

/** The property of a WampError that has the details of its ERROR message. */
export const detailsKey: unique symbol = /* @__PURE__ */ Symbol.for("kleeblatt.details");

/** Reports whether the router has refused a request because the authorizer has thrown an exception. */
export function isAuthorizerException(error: any): boolean {
  return error?.[detailsKey]?.x_cause === "authorizer_exception";
}
