<%@ page session="false" trimDirectiveWhitespaces="true" import="java.nio.file.*,java.sql.*" %>
<%!
  // The sleep stands for a large application's startup.
  public void jspInit() {
    try {
      Class.forName("org.postgresql.Driver");
      Thread.sleep(1000 * Long.parseLong(System.getenv("WARM_UP_SECONDS")));
    } catch (Exception error) {
      throw new IllegalStateException(error);
    }
  }
%>
<%
  String key = request.getParameter("key"), value = request.getParameter("value");
  if (key == null) {
    out.print("release " + System.getenv("RELEASE"));
    return;
  }
  String password = Files.readString(Path.of("/run/secrets/tomcat_db_password")).trim();
  try (Connection db = DriverManager.getConnection("jdbc:postgresql://db/postgres", "postgres", password)) {
    db.createStatement().execute("CREATE TABLE IF NOT EXISTS kv (k text, v text)");
    PreparedStatement query = db.prepareStatement(
        value == null ? "SELECT v FROM kv WHERE k = ?" : "INSERT INTO kv VALUES (?, ?) RETURNING v");
    query.setString(1, key);
    if (value != null) query.setString(2, value);
    ResultSet rows = query.executeQuery();
    if (rows.next()) out.print(rows.getString(1));
  }
%>
