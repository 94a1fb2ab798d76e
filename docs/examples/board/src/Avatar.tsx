const colors = ["#b45309", "#7c3aed", "#0e7490", "#be185d", "#1d4ed8", "#4d7c0f"];

export function colorOf(name: string): string {
  return colors[name.charCodeAt(0) % colors.length];
}

export function Avatar({name}: {name: string}) {
  return (
    <span className="avatar" style={{background: colorOf(name)}} aria-hidden>
      {name[0]}
    </span>
  );
}
